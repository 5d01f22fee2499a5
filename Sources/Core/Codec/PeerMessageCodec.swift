import Raft

/// The wire encoding of peer messages, version 1. A message starts with a version byte and a kind byte, followed by the
/// sender and the receiver (words). The rest depends on the kind: terms, indexes and counts are varints, and
/// random-looking numbers are words. Messages are concatenated without separators.
package enum PeerMessageCodec {
    package static let version: UInt8 = 1
    /// The maximum number of entries or payloads in one message, for both encoding and decoding. Small entries take
    /// several times their encoded size in memory, and a peer must not control how much memory is allocated.
    package static let maxEntries = 1 << 16
    /// The maximum number of messages decoded from one buffer, for the same reason.
    package static let maxMessages = 1 << 16

    /// The raw values are sent; never renumber.
    enum Kind: UInt8 {
        case preVote = 1
        case preVoteReply = 2
        case vote = 3
        case voteReply = 4
        case append = 5
        case appendAccepted = 6
        case appendRejected = 7
        case heartbeat = 8
        case heartbeatReply = 9
        case readIndex = 10
        case readIndexReply = 11
        case timeoutNow = 12
        case snapshotInstalled = 13
        case announcement = 14
        case announcementReply = 15
        case forward = 32
        case forwarded = 33
        case denied = 35
        case leaseRequest = 36
        case leaseResponse = 37
        case stateReport = 38
        case health = 39
    }

    /// The raw values are sent; never renumber.
    enum Change: UInt8 {
        case none = 0
        case addVoter = 1
        case addLearner = 2
        case remove = 3
    }

    /// Upper bounds on the size of a message without its entries, and on the size of an entry beyond
    /// `EntryPayload.size`.
    package static let maxMessageOverhead = 128
    package static let maxEntryOverhead = 64

    /// Returns an upper bound on the encoded size of `message`.
    package static func maxSize(of message: PeerMessage) -> Int {
        switch message {
        case .raft(_, let payloads): payloads.reduce(maxMessageOverhead) { $0 + $1.size + maxEntryOverhead }
        case .forward(_, _, _, _, let payloads): payloads.reduce(maxMessageOverhead) { $0 + $1.size + maxEntryOverhead }
        case .forwarded, .denied, .leaseRequest, .leaseResponse, .health: maxMessageOverhead
        case .stateReport(_, _, let report): maxMessageOverhead + StateReportCodec.size(of: report)
        }
    }

    /// Whether `encode` accepts the message: it does not have too many entries, and each entry has a payload.
    package static func canEncode(_ message: PeerMessage) -> Bool {
        switch message {
        case .raft(let message, let payloads):
            if case .append(_, let entries, _) = message.body {
                return entries.count == payloads.count && entries.count <= maxEntries
            }
            return payloads.isEmpty
        case .stateReport(_, _, let report): return report.digests.count <= StateReport.maxDigests
        case .forward(_, _, _, _, let payloads): return payloads.count <= maxEntries
        case .forwarded, .denied, .leaseRequest, .leaseResponse, .health: return true
        }
    }

    /// - Precondition: `canEncode(message)`, and the entries of an append follow `previous` without a gap.
    package static func encode(_ message: PeerMessage, into writer: inout ByteWriter) {
        precondition(
            canEncode(message), "the peer message has too many entries, or its entries and payloads do not match")
        switch message {
        case .raft(let message, let payloads): encode(message, payloads, into: &writer)
        case .stateReport(let from, let to, let report):
            // Every message has a term; a report does not depend on one.
            begin(.stateReport, from: from, to: to, term: 0, into: &writer)
            StateReportCodec.encode(report, into: &writer)
        case .health(let from, let to, let report):
            begin(.health, from: from, to: to, term: Term(report.capacityBytes), into: &writer)
            report.write(to: &writer)
        case .forward(let from, let to, let term, let number, let payloads):
            begin(.forward, from: from, to: to, term: term, into: &writer)
            writer.writeVarint(number)
            writer.writeVarint(UInt64(payloads.count))
            for payload in payloads { EntryPayloadCodec.encode(payload, into: &writer) }
        case .forwarded(let from, let to, let term, let number):
            begin(.forwarded, from: from, to: to, term: term, into: &writer)
            writer.writeVarint(number)
        case .denied(let from, let to, let term, let request):
            begin(.denied, from: from, to: to, term: term, into: &writer)
            writer.write(request)
        case .leaseRequest(let from, let to, let term, let number, let lease, let renews):
            begin(.leaseRequest, from: from, to: to, term: term, into: &writer)
            writer.write(number)
            writer.write(UInt64(bitPattern: lease))
            writer.write(renews)
        case .leaseResponse(let from, let to, let term, let number, let result):
            begin(.leaseResponse, from: from, to: to, term: term, into: &writer)
            writer.write(number)
            let (kind, granted, remaining): (UInt8, Int64, Int64) =
                switch result {
                case .none: (0, 0, 0)
                case .alive(let granted, let remaining): (1, granted, remaining)
                case .unknown: (2, 0, 0)
                }
            writer.write(kind)
            writer.write(UInt64(bitPattern: granted))
            writer.write(UInt64(bitPattern: remaining))
        }
    }

    private static func begin(_ kind: Kind, from: MemberID, to: MemberID, term: Term, into writer: inout ByteWriter) {
        writer.write(version)
        writer.write(kind.rawValue)
        writer.write(from.value)
        writer.write(to.value)
        writer.writeVarint(term.value)
    }

    private static func encode(_ message: Message, _ payloads: [EntryPayload], into writer: inout ByteWriter) {
        func begin(_ kind: Kind) {
            Self.begin(kind, from: message.from, to: message.to, term: message.term, into: &writer)
        }
        switch message.body {
        case .preVote(let last):
            begin(.preVote)
            write(last, into: &writer)
        case .preVoteReply(let granted):
            begin(.preVoteReply)
            writer.write(granted)
        case .vote(let last, let isTransfer):
            begin(.vote)
            write(last, into: &writer)
            writer.write(isTransfer)
        case .voteReply(let granted):
            begin(.voteReply)
            writer.write(granted)
        case .append(let previous, let entries, let commit):
            begin(.append)
            write(previous, into: &writer)
            writer.writeVarint(commit.value)
            write(entries, payloads, after: previous.index, into: &writer)
        case .appendAccepted(let matched):
            begin(.appendAccepted)
            writer.writeVarint(matched.value)
        case .appendRejected(let previous, let hint):
            begin(.appendRejected)
            writer.writeVarint(previous.value)
            write(hint, into: &writer)
        case .heartbeat(let round, let commit):
            begin(.heartbeat)
            writer.writeVarint(round)
            writer.writeVarint(commit.value)
        case .heartbeatReply(let round):
            begin(.heartbeatReply)
            writer.writeVarint(round)
        case .announcement(let round, let durable):
            begin(.announcement)
            writer.writeVarint(round)
            writer.writeVarint(durable.value)
        case .announcementReply(let round, let durable):
            begin(.announcementReply)
            writer.writeVarint(round)
            writer.writeVarint(durable.value)
        case .readIndex(let context):
            begin(.readIndex)
            writer.write(context)
        case .readIndexReply(let context, let index):
            begin(.readIndexReply)
            writer.write(context)
            writer.write(index != nil)
            if let index { writer.writeVarint(index.value) }
        case .timeoutNow: begin(.timeoutNow)
        case .snapshotInstalled(let position):
            begin(.snapshotInstalled)
            write(position, into: &writer)
        }
    }

    private static func write(_ position: LogPosition, into writer: inout ByteWriter) {
        writer.writeVarint(position.index.value)
        writer.writeVarint(position.term.value)
    }

    /// Entry indexes are not sent, because they follow from the order.
    private static func write(
        _ entries: [EntryHeader], _ payloads: [EntryPayload], after previous: Index, into writer: inout ByteWriter
    ) {
        writer.writeVarint(UInt64(entries.count))
        var index = previous
        for (entry, payload) in zip(entries, payloads) {
            index = index.next
            precondition(entry.position.index == index, "the entries of an append must be consecutive")
            writer.writeVarint(entry.position.term.value)
            switch entry.change {
            case .none: writer.write(Change.none.rawValue)
            case .addVoter(let member): write(.addVoter, member, into: &writer)
            case .addLearner(let member): write(.addLearner, member, into: &writer)
            case .remove(let member): write(.remove, member, into: &writer)
            }
            EntryPayloadCodec.encode(payload, into: &writer)
        }
    }

    private static func write(_ change: Change, _ member: MemberID, into writer: inout ByteWriter) {
        writer.write(change.rawValue)
        writer.write(member.value)
    }
}
