import Codec
import MVCC
import Members
import Raft
import Replication
import Testing
import V2Store

@Suite("Entries that must not reach the log")
struct LogAdmissionTests {
    private static let put = Operation.put(PutRequest(key: [1], value: [2]))

    private static func alarm(_ alarm: Member.Alarm, isRaised: Bool, request: UInt64) -> EntryPayload {
        MembershipCodec.encode(.alarm(MemberID(1), alarm, isRaised: isRaised), time: 1, request: request)
    }

    /// Proposes the command on that member, and returns the rejection that was committed instead of it, if any.
    private func rejection(
        of command: MVCCCommand, _ request: UInt64, on slot: Int, in cluster: inout Cluster
    ) throws -> MVCCError? {
        cluster.handle(slot, .proposed([MVCCCodec.encode(command, time: 1, client: [], request: request)]))
        cluster.run { $0.isApplied([request]) }
        let entry = cluster.committed.values.first { $0.payload.request == request }
        let payload = try #require(entry).payload
        return payload.kind == EntryKind.empty.rawValue ? AlarmRejection.rejection(of: payload) : nil
    }

    @Test(arguments: [Member.Alarm.noSpace, .corrupt])
    func leaderRejectsWritesAfterAlarmUntilItIsCleared(alarm: Member.Alarm) throws {
        var cluster = Cluster(3)
        let leader = cluster.elect()
        let follower = (leader + 1) % 3
        let expected: MVCCError = alarm == .corrupt ? .corrupt : .noSpace
        // The alarm is in the leader's log, and no member has applied it.
        cluster.handle(leader, .proposed([Self.alarm(alarm, isRaised: true, request: 1)]))
        #expect(try rejection(of: .operation(Self.put), 2, on: leader, in: &cluster) == expected)
        let nested = Operation.txn(Txn(failure: [.txn(Txn(success: [Self.put]))]))
        #expect(try rejection(of: .operation(nested), 3, on: follower, in: &cluster) == expected)
        #expect(try rejection(of: .grant(lease: 1, seconds: 5), 4, on: follower, in: &cluster) == expected)
        let freeing: [MVCCCommand] = [
            .operation(.delete(DeleteRequest(KeyRange([1])))), .compact(revision: 1),
            .revoke(leases: [1], isExpiry: false),
        ]
        let expectedWhenFreeing: MVCCError? = alarm == .corrupt ? .corrupt : nil
        for (request, command) in zip(UInt64(5)..., freeing) {
            #expect(try rejection(of: command, request, on: follower, in: &cluster) == expectedWhenFreeing)
        }
        #expect(try rejection(of: .revoke(leases: [1], isExpiry: true), 8, on: leader, in: &cluster) == nil)
        cluster.handle(leader, .proposed([Self.alarm(alarm, isRaised: false, request: 9)]))
        #expect(try rejection(of: .operation(Self.put), 10, on: leader, in: &cluster) == nil)
    }

    @Test func leaderCountsUnappliedEntriesAgainstTheQuota() {
        var cluster = Cluster(3)
        let leader = cluster.elect()
        cluster.members[leader].machine.setQuotaRoom(bytes: 2500)
        let value = [UInt8](repeating: 1, count: 1000)
        let delete = CommandCodec.encode(Command(.delete, TreePath("/k")), time: 1, client: [], request: 5)
        cluster.handle(leader, .proposed([Cluster.set(1, value: value)]))
        cluster.handle(leader, .proposed((2...4).map { Cluster.set($0, value: value) } + [delete]))
        cluster.run { $0.isApplied(1...5) }
        let rejected = cluster.committed.values.filter {
            $0.payload.kind == EntryKind.empty.rawValue && $0.payload.request > 0
        }
        #expect(rejected.map(\.payload.request).sorted() == [3, 4])

        // The applied entries no longer count.
        cluster.handle(leader, .proposed([Cluster.set(6, value: value)]))
        cluster.run { $0.isApplied([6]) }
        #expect(
            cluster.committed.values.contains { $0.payload.request == 6 && $0.payload.kind == EntryKind.keys.rawValue })
    }

    @Test func noSpaceAlarmRejectsV2WritesButNotDeletes() {
        let delete = CommandCodec.encode(Command(.delete, TreePath("/k")), time: 1, client: [], request: 2)
        #expect(AlarmRejection.entry(for: Cluster.set(1), under: [.noSpace]).kind == EntryKind.empty.rawValue)
        #expect(AlarmRejection.entry(for: delete, under: [.noSpace]) == delete)
    }

    static let fatal: [EntryPayload] = [
        EntryPayload(
            rawKind: 99, version: 1, operation: 1, path: [], value: [], options: [], time: 1, client: [], request: 5),
        EntryPayload(kind: .keys, version: 9, operation: 1, path: Array("/a".utf8)),
        EntryPayload(kind: .keys, operation: 1, path: Array("no slash".utf8)),
        EntryPayload(kind: .keys, operation: 1, path: Array("/".utf8)),
        EntryPayload(kind: .keys, operation: 1, path: Array("/a//b".utf8)),
        EntryPayload(kind: .keys, operation: 1, path: Array(String(repeating: "/a", count: 50_000).utf8)),
        EntryPayload(kind: .membership, operation: 99), EntryPayload(kind: .v2Auth, operation: 99),
        EntryPayload(kind: .mvcc, operation: 3, options: [255]), EntryPayload(kind: .v3Auth, operation: 99),
        MembershipCodec.encode(.update(MemberID(1), peerURLs: ["http://a:1", ""]), time: 1, request: 5),
        MembershipCodec.encode(.format(FormatVersion.latest + 1), time: 1, request: 5),
    ]

    @Test(arguments: LogAdmissionTests.fatal.indices)
    func inapplicableEntryIsNeitherAppendedNorForwarded(number: Int) {
        var cluster = Cluster(3)
        let leader = cluster.elect()
        let follower = (leader + 1) % 3
        let core = cluster.members[leader].machine.core
        let peer = cluster.members[follower].id
        let header = EntryHeader(position: LogPosition(index: core.last.index.next, term: core.term))
        let body = Message.Body.append(previous: core.last, entries: [header], commit: header.position.index)
        let payloads = [Self.fatal[number]]
        let append = PeerMessage.raft(Message(from: core.id, to: peer, term: core.term, body: body), payloads: payloads)
        let forward = PeerMessage.forward(
            from: peer, to: core.id, term: core.term, number: 7 << 24 | 1, payloads: payloads)
        cluster.handle(follower, .received(append))
        cluster.handle(leader, .received(forward))
        for member in cluster.members { #expect(member.machine.core.last == core.last) }
    }
}
