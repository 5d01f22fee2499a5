import Codec
import Raft
import Testing

@testable import Replication

@Suite("Limit on bytes in flight to a peer")
struct InflightsTests {
    private static let settings: ReplicaSettings = {
        var settings = ReplicaSettings()
        settings.maxInflightBytes = 10_000
        settings.maxMessageBytes = 3000
        settings.maxCacheBytes = 20_000
        settings.maxUncommittedBytes = 10_000
        return settings
    }()

    private static let id = MemberID(1)
    private static let peer = MemberID(2)

    /// The leader of a two-member cluster. The test plays the peer.
    private struct Leader {
        var machine: ReplicaMachine
        var now: UInt64 = 1000
        var sent: [(end: UInt64, count: Int, bytes: Int)] = []
        var fetches: [Message] = []
        var requests: UInt64 = 0

        init() {
            let core = RaftCore(
                id: id, hardState: HardState(), log: TermRuns(), configuration: Configuration(voters: [id, peer]),
                changes: [],
                applied: 0,
                now: 1000, seed: 1)
            machine = ReplicaMachine(
                core: core, policy: LogCompactionPolicy(entriesPerCompaction: 1000, compactedIndex: 0, durable: 0),
                members: [],
                applied: .origin, incarnation: 1,
                settings: settings)
            now = core.wakeUp ?? 0
            handle(.tick)
            receive(.preVoteReply(granted: true), term: 0)
            receive(.voteReply(granted: true))
            #expect(machine.core.role == .leader)
            acknowledge(1)
            sent = []
        }

        mutating func handle(_ event: ReplicaEvent) {
            var effects = ReplicaEffects()
            machine.handle(event, at: now, into: &effects)
            fetches += effects.fetch
            for case .raft(let message, let payloads) in effects.send {
                guard case .append(let previous, let entries, _) = message.body, !entries.isEmpty else { continue }
                sent.append(
                    (previous.index.value + UInt64(entries.count), entries.count, payloads.reduce(0) { $0 + $1.size }))
            }
            for request in effects.persist { handle(.persisted(request.ticket)) }
        }

        mutating func receive(_ body: Message.Body, term: UInt64? = nil) {
            let message = Message(from: peer, to: id, term: Term(term ?? machine.core.term.value), body: body)
            handle(.received(.raft(message, payloads: [])))
        }

        mutating func acknowledge(_ index: UInt64) { receive(.appendAccepted(matched: Index(index))) }

        mutating func propose(_ count: Int, bytes: Int) {
            for _ in 0..<count {
                requests += 1
                handle(
                    .proposed([
                        EntryPayload(kind: .keys, value: [UInt8](repeating: 1, count: bytes - 64), request: requests)
                    ]))
            }
            now += 5
            handle(.tick)
        }

        /// Advances time by more than a heartbeat interval.
        mutating func passTime() {
            now += 200
            handle(.tick)
        }

        var last: UInt64 { sent.last?.end ?? 1 }
        var bytesSent: Int { sent.reduce(0) { $0 + $1.bytes } }
    }

    @Test("Sending stops at the byte limit, and each acknowledgement releases more entries, in order and without gaps")
    func acknowledgementsOpenByteWindowInOrder() {
        var leader = Leader()
        leader.propose(25, bytes: 1000)
        #expect(leader.bytesSent == 10_000 && leader.last == 11)
        leader.propose(1, bytes: 1000)
        #expect(leader.last == 11, "time and further proposals change nothing")
        leader.acknowledge(5)
        #expect(leader.last == 15)
        while leader.last < 27 { leader.acknowledge(leader.last) }
        #expect(leader.bytesSent == 26_000)
        var next: UInt64 = 2
        for message in leader.sent {
            #expect(message.end + 1 - UInt64(message.count) == next && message.bytes <= 3000)
            next = message.end + 1
        }
    }

    @Test("An entry larger than the whole window is sent alone")
    func entryLargerThanWindowIsSentAlone() {
        var leader = Leader()
        leader.propose(3, bytes: 20_000)
        #expect(leader.sent.map(\.end) == [2])
        leader.acknowledge(2)
        #expect(leader.sent.map(\.end) == [2, 3])
    }

    @Test("A lost connection or a rejection clears the bytes in flight")
    func linkLossOrRejectionClearsInflightBytes() {
        for isRejected in [true, false] {
            var leader = Leader()
            leader.propose(20, bytes: 1000)
            #expect(leader.last == 11)
            if isRejected {
                leader.receive(.appendRejected(previous: 11, hint: LogPosition(index: 1, term: 1)))
            } else {
                leader.handle(.linkLost(Self.peer))
                leader.passTime()
                leader.receive(.heartbeatReply(round: 1))
            }
            for _ in 0..<10 { leader.acknowledge(leader.last) }
            #expect(leader.last == 21)
        }
    }

    @Test("A large entry that was lost in a probe is sent again", arguments: [6000, 15_000])
    func entryLostInProbeIsSentAgain(bytes: Int) {
        var leader = Leader()
        leader.handle(.linkLost(Self.peer))
        leader.propose(1, bytes: bytes)
        #expect(leader.sent.map(\.end) == [2])
        // The peer was down. It returns, and accepts a repeated probe, which has no entries.
        leader.acknowledge(1)
        #expect(leader.sent.map(\.end) == [2, 2])
    }

    @Test(
        "Uncached entries are fetched one request at a time and count as in flight, and a failed fetch restarts probing"
    )
    func uncachedEntriesAreFetchedOneRequestAtATime() throws {
        var leader = Leader()
        leader.propose(20, bytes: 1000)
        // The peer returns without these entries, and they are no longer cached.
        leader.machine.cache.reset(next: leader.machine.core.last.index.next)
        leader.sent = []
        leader.receive(.appendRejected(previous: 11, hint: LogPosition(index: 1, term: 1)))
        leader.passTime()
        leader.receive(.heartbeatReply(round: 1))
        #expect(leader.fetches.count == 1 && leader.sent.isEmpty)
        let payload = EntryPayload(kind: .keys, value: [UInt8](repeating: 1, count: 936), request: 1)
        leader.handle(.fetched(try #require(leader.fetches.last), [payload, payload]))
        #expect(leader.sent.map(\.end) == [3])
        leader.acknowledge(3)
        #expect(leader.fetches.count == 2)
        leader.handle(.fetched(try #require(leader.fetches.last), [payload, payload]))
        leader.passTime()
        #expect(
            leader.sent.map(\.end) == [3, 5] && leader.fetches.count == 3,
            "fetching continues without waiting for the peer")
        leader.handle(.fetched(try #require(leader.fetches.last), nil))
        #expect(leader.fetches.count == 3, "a failed fetch is not retried in a loop")
        leader.passTime()
        leader.receive(.heartbeatReply(round: 1))
        #expect(leader.fetches.count == 4)
    }

    @Test("While the peer lags, proposals wait instead of filling memory, and resume as it catches up")
    func slowPeerAppliesBackpressureToProposals() {
        var leader = Leader()
        leader.propose(60, bytes: 1000)
        #expect(leader.machine.core.last.index == 31)
        for _ in 0..<40 { leader.acknowledge(leader.last) }
        #expect(leader.machine.core.last.index == 61 && leader.last == 61)
    }
}
