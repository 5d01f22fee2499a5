import Raft
import TestSupport
import Testing
import V2Store

@testable import Codec

/// A released sample never changes. Add a new one under a new name.
@Suite("Golden peer messages")
struct GoldenMessageTests {
    private let from = MemberID(0x0102_0304_0506_0708)
    private let to = MemberID(10)
    private let position = LogPosition(index: 200, term: 3)
    private let payload = EntryPayload(kind: .mvcc, operation: 1, path: [0x6b], value: [0x76], time: 7)

    private var raftMessages: [String: PeerMessage] {
        let bodies: [String: Message.Body] = [
            "pre-vote": .preVote(last: position), "pre-vote reply": .preVoteReply(granted: true),
            "vote": .vote(last: position, isTransfer: true), "vote reply": .voteReply(granted: false),
            "probe": .append(previous: position, entries: [], commit: 4),
            "append accepted": .appendAccepted(matched: 9),
            "append rejected": .appendRejected(previous: 209, hint: position),
            "heartbeat": .heartbeat(round: 1, commit: 2),
            "heartbeat reply": .heartbeatReply(round: 1), "read index": .readIndex(context: 3),
            "read index reply": .readIndexReply(context: 3, index: 4),
            "no read index": .readIndexReply(context: 3, index: nil),
            "announcement": .announcement(round: 1, durable: 2),
            "announcement reply": .announcementReply(round: 1, durable: 2),
            "timeout now": .timeoutNow, "snapshot installed": .snapshotInstalled(position),
        ]
        var messages = bodies.mapValues {
            PeerMessage.raft(Message(from: from, to: to, term: 300, body: $0), payloads: [])
        }
        let changes: [ConfigurationChange?] = [nil, .addVoter(to), .addLearner(to), .remove(to)]
        let entries = zip(UInt64(201)..., changes).map {
            EntryHeader(position: LogPosition(index: Index($0), term: 4), change: $1)
        }
        messages["append"] = .raft(
            Message(from: from, to: to, term: 300, body: .append(previous: position, entries: entries, commit: 5)),
            payloads: entries.map { _ in payload })
        return messages
    }

    private var messages: [String: PeerMessage] {
        var messages = raftMessages
        messages["forward"] = .forward(from: from, to: to, term: 1, number: 2, payloads: [payload])
        messages["forwarded"] = .forwarded(from: from, to: to, term: 1, number: 2)
        var health = HealthReport()
        health.hearsReceiver = false
        health.commit = 1
        health.logMilliseconds = 2
        health.stateMilliseconds = 3
        health.lagMilliseconds = 4
        messages["health report"] = .health(from: from, to: to, health)
        messages["denied"] = .denied(from: from, to: to, term: 1, request: 2)
        messages["lease request"] = .leaseRequest(from: from, to: to, term: 1, number: 2, lease: -3, renews: true)
        let results: [String: LeaseLookupResult] = [
            "alive": .alive(granted: 4, remaining: 3), "gone": .none, "unknown": .unknown,
        ]
        for (name, result) in results {
            messages["lease \(name)"] = .leaseResponse(from: from, to: to, term: 1, number: 2, result)
        }
        var digest = StateDigest(position: position)
        digest.revision = 5
        digest.compacted = 4
        digest.keysIndex = 6
        digest.keys = StateHash(high: 7, low: 8)
        digest.leases = 9
        digest.access = 10
        digest.members = 11
        let archive = ArchiveReport(
            destination: 12, isAvailable: true, receipts: [.init(timeline: 13, start: 14, end: 15)])
        for status in Golden.numbers(of: StateStatus.self).compactMap(StateStatus.init) {
            let report = StateReport(
                status: status, digests: [digest], isChecked: true, incarnation: 16, archives: [archive])
            messages["state report, \(status)"] = .stateReport(from: from, to: to, report)
        }
        return messages
    }

    private func bytes(of message: PeerMessage) -> [UInt8] {
        var writer = ByteWriter()
        PeerMessageCodec.encode(message, into: &writer)
        return writer.bytes
    }

    @Test func messagesHaveTheReleasedBytes() throws {
        for message in messages.values { #expect(PeerMessageCodec.decode(bytes(of: message)) == [message]) }
        let table: Golden.Table = messages.mapValues { [Golden.hex(bytes(of: $0))] }
        #expect(try Golden.brokenFacts("messages", table) == [])
        #expect(try Golden.unrecorded("messages", table) == [], "run tools/generate/golden")
    }

    @Test(arguments: [(UInt8(8), UInt64(0x2000)), (24, 0x2fff)])
    func capacityMayFollowAHealthReport(flags: UInt8, capacity: UInt64) {
        var report = HealthReport()
        let plain = PeerMessage.health(from: MemberID(1), to: MemberID(2), report)
        var extended = bytes(of: plain) + [0x80, 0x40]
        extended[extended.count - 7] |= flags
        report.capacityBytes = capacity
        #expect(
            PeerMessageCodec.decode(extended + bytes(of: plain)) == [
                .health(from: MemberID(1), to: MemberID(2), report), plain,
            ])
    }

    @Test func everyKindHasASample() {
        #expect(Set(messages.values.map { bytes(of: $0)[1] }) == Golden.numbers(of: PeerMessageCodec.Kind.self))
    }
}
