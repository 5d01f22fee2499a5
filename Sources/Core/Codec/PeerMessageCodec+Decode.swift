import Raft

/// Decoding of peer messages. The input is untrusted, and anything malformed returns nil.
extension PeerMessageCodec {
    /// Decodes all messages from `start` to the end. Returns nil if any is not valid in this version, or if there are
    /// too many.
    package static func decode(_ bytes: [UInt8], from start: Int = 0) -> [PeerMessage]? {
        var reader = ByteReader(bytes, from: start)
        var messages: [PeerMessage] = []
        while !reader.isAtEnd {
            guard messages.count < maxMessages, let message = decode(from: &reader) else { return nil }
            messages.append(message)
        }
        return messages
    }

    package static func decode(from reader: inout ByteReader) -> PeerMessage? {
        guard reader.readByte() == version, let kind = reader.readByte().flatMap({ Kind(rawValue: $0) }),
            let from = reader.readWord().map({ MemberID($0) }), let to = reader.readWord().map({ MemberID($0) }),
            let term = reader.readVarint().map({ Term($0) })
        else { return nil }
        switch kind {
        case .stateReport: return StateReportCodec.decode(from: &reader).map { .stateReport(from: from, to: to, $0) }
        case .health:
            return HealthReport(from: &reader, capacityBytes: term.value).map { .health(from: from, to: to, $0) }
        case .forward:
            guard let number = reader.readVarint(), let payloads = readPayloads(from: &reader) else { return nil }
            return .forward(from: from, to: to, term: term, number: number, payloads: payloads)
        case .forwarded: return reader.readVarint().map { .forwarded(from: from, to: to, term: term, number: $0) }
        case .denied: return reader.readWord().map { .denied(from: from, to: to, term: term, request: $0) }
        case .leaseRequest:
            guard let number = reader.readWord(), let lease = reader.readWord(), let renews = reader.readBool() else {
                return nil
            }
            return .leaseRequest(
                from: from, to: to, term: term, number: number, lease: Int64(bitPattern: lease), renews: renews)
        case .leaseResponse:
            guard let number = reader.readWord(), let kind = reader.readByte(), let granted = reader.readWord(),
                let remaining = reader.readWord()
            else { return nil }
            let result: LeaseLookupResult
            switch kind {
            case 0: result = .none
            case 1: result = .alive(granted: Int64(bitPattern: granted), remaining: Int64(bitPattern: remaining))
            default: result = .unknown
            }
            return .leaseResponse(from: from, to: to, term: term, number: number, result)
        case .append:
            guard let (body, payloads) = readAppend(from: &reader) else { return nil }
            return .raft(Message(from: from, to: to, term: term, body: body), payloads: payloads)
        case .preVote, .preVoteReply, .vote, .voteReply, .appendAccepted, .appendRejected, .heartbeat, .heartbeatReply,
            .readIndex, .readIndexReply, .timeoutNow, .snapshotInstalled, .announcement, .announcementReply:
            guard let body = readBody(of: kind, from: &reader) else { return nil }
            return .raft(Message(from: from, to: to, term: term, body: body), payloads: [])
        }
    }

    /// Decodes the Raft messages that carry no payloads.
    private static func readBody(of kind: Kind, from reader: inout ByteReader) -> Message.Body? {
        switch kind {
        case .preVote: return readPosition(from: &reader).map { .preVote(last: $0) }
        case .preVoteReply: return reader.readBool().map { .preVoteReply(granted: $0) }
        case .vote:
            guard let last = readPosition(from: &reader), let isTransfer = reader.readBool() else { return nil }
            return .vote(last: last, isTransfer: isTransfer)
        case .voteReply: return reader.readBool().map { .voteReply(granted: $0) }
        case .appendAccepted: return reader.readVarint().map { .appendAccepted(matched: Index($0)) }
        case .appendRejected:
            guard let previous = reader.readVarint(), let hint = readPosition(from: &reader) else { return nil }
            return .appendRejected(previous: Index(previous), hint: hint)
        case .heartbeat:
            guard let round = reader.readVarint(), let commit = reader.readVarint() else { return nil }
            return .heartbeat(round: round, commit: Index(commit))
        case .heartbeatReply: return reader.readVarint().map { .heartbeatReply(round: $0) }
        case .announcement:
            guard let round = reader.readVarint(), let durable = reader.readVarint() else { return nil }
            return .announcement(round: round, durable: Index(durable))
        case .announcementReply:
            guard let round = reader.readVarint(), let durable = reader.readVarint() else { return nil }
            return .announcementReply(round: round, durable: Index(durable))
        case .readIndex: return reader.readWord().map { .readIndex(context: $0) }
        case .readIndexReply:
            guard let context = reader.readWord(), let hasIndex = reader.readBool() else { return nil }
            guard hasIndex else { return .readIndexReply(context: context, index: nil) }
            return reader.readVarint().map { .readIndexReply(context: context, index: Index($0)) }
        case .timeoutNow: return .timeoutNow
        case .snapshotInstalled: return readPosition(from: &reader).map { .snapshotInstalled($0) }
        case .append, .forward, .forwarded, .denied, .leaseRequest, .leaseResponse, .stateReport, .health: return nil
        }
    }

    private static func readAppend(from reader: inout ByteReader) -> (Message.Body, [EntryPayload])? {
        // An entry consists of a term, a change and a payload.
        let minEntryBytes = 2 + EntryPayloadCodec.minBytes
        guard let previous = readPosition(from: &reader), let commit = reader.readVarint(),
            let count = readCount(from: &reader, minBytes: minEntryBytes),
            // The last index and its successor must not overflow.
            previous.index.value < .max - UInt64(count)
        else { return nil }
        var entries: [EntryHeader] = []
        var payloads: [EntryPayload] = []
        entries.reserveCapacity(count)
        payloads.reserveCapacity(count)
        var index = previous.index
        for _ in 0..<count {
            index = index.next
            guard let term = reader.readVarint(), let change = readChange(from: &reader),
                let payload = EntryPayloadCodec.decode(from: &reader)
            else { return nil }
            entries.append(EntryHeader(position: LogPosition(index: index, term: Term(term)), change: change.value))
            payloads.append(payload)
        }
        return (.append(previous: previous, entries: entries, commit: Index(commit)), payloads)
    }

    private static func readPayloads(from reader: inout ByteReader) -> [EntryPayload]? {
        guard let count = readCount(from: &reader, minBytes: EntryPayloadCodec.minBytes) else { return nil }
        var payloads: [EntryPayload] = []
        payloads.reserveCapacity(count)
        for _ in 0..<count {
            guard let payload = EntryPayloadCodec.decode(from: &reader) else { return nil }
            payloads.append(payload)
        }
        return payloads
    }

    /// Reads the length of a list whose elements take at least `minBytes` each. Returns nil if the input is too short
    /// for them, so that a false count cannot cause a large allocation.
    private static func readCount(from reader: inout ByteReader, minBytes: Int) -> Int? {
        guard let count = reader.readVarint(), count <= UInt64(maxEntries), Int(count) <= reader.remaining / minBytes
        else { return nil }
        return Int(count)
    }

    private static func readPosition(from reader: inout ByteReader) -> LogPosition? {
        guard let index = reader.readVarint(), let term = reader.readVarint() else { return nil }
        return LogPosition(index: Index(index), term: Term(term))
    }

    /// The result is wrapped in a tuple to distinguish "no change" from a decoding failure.
    private static func readChange(from reader: inout ByteReader) -> (value: ConfigurationChange?, Void)? {
        switch reader.readByte().flatMap(Change.init(rawValue:)) {
        case .none?: (nil, ())
        case .addVoter?: reader.readWord().map { (.addVoter(MemberID($0)), ()) }
        case .addLearner?: reader.readWord().map { (.addLearner(MemberID($0)), ()) }
        case .remove?: reader.readWord().map { (.remove(MemberID($0)), ()) }
        case nil: nil
        }
    }
}
