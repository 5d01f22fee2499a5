import Codec
import Raft

/// The source of the payloads for the entries of a persist batch.
enum PayloadSource {
    /// The entries are no-ops.
    case none
    /// The batch's entries are these proposals.
    case proposals([EntryPayload])
    /// The payloads of a received append. The first belongs to the entry at index `first`.
    case message(first: Index, [EntryPayload])
}

/// Turns the core's output into effects, adding the payloads that the core does not hold.
extension ReplicaMachine {
    mutating func processOutput(_ output: CoreOutput, _ source: PayloadSource, into effects: inout ReplicaEffects) {
        // Persist first, so that the cache has the entries that this step sends.
        if let batch = output.persist { persist(batch, source, into: &effects) }
        for message in output.send { send(message, into: &effects) }
        if let index = output.committed {
            effects.committed = index
            cache.trim(upTo: min(core.durablyCommitted, core.durable))
        }
        for read in output.readsReleased {
            reads.confirm(read.context, index: read.index)
            leadershipChecks.confirm(read.context)
        }
        for number in output.readsFailed {
            if leadershipChecks.fail(number) { effects.readsFailed.append(number) } else { reads.fail(number) }
        }
        for member in output.needSnapshot {
            policy.snapshotStarted(to: member)
            effects.sendSnapshot.append(member)
        }
        if let position = output.installSnapshot { effects.installSnapshot = position }
        if let position = output.dropSnapshot { effects.dropSnapshot = position }
        for logEvent in output.logEvents {
            if case .becameLeader = logEvent { noOpIndex = output.persist?.entries.first?.position.index }
            effects.logEvents.append(logEvent)
        }
    }

    /// Returns the entries in `(index, upTo]`, or nil if any of them is no longer cached.
    package func entries(after index: Index, upTo: Index) -> [LogEntry]? {
        guard index < upTo, let payloads = cache.payloads(from: index.next, count: Int(upTo.value - index.value)) else {
            return nil
        }
        var entries: [LogEntry] = []
        entries.reserveCapacity(payloads.count)
        for payload in payloads {
            let entryIndex = entries.last?.index.next ?? index.next
            guard let term = core.term(at: entryIndex) else { return nil }
            entries.append(LogEntry(index: entryIndex, term: term, payload: payload))
        }
        return entries
    }

    private mutating func persist(_ batch: PersistBatch, _ source: PayloadSource, into effects: inout ReplicaEffects) {
        if let index = batch.truncateFrom {
            cache.truncate(from: index)
            changes.recordTruncation(from: index)
            alarms.recordTruncation(from: index)
            quota.recordTruncation(from: index)
        }
        var entries: [LogEntry] = []
        entries.reserveCapacity(batch.entries.count)
        for (offset, header) in batch.entries.enumerated() {
            let payload = source.payload(of: header.position.index, offset)
            if payload.kind == EntryKind.membership.rawValue, !MembershipCodec.isVoid(payload) {
                changes.recordAppend(header.position.index)
                alarms.recordAppend(payload, at: header.position.index)
            }
            quota.recordAppend(payload, at: header.position.index)
            entries.append(LogEntry(index: header.position.index, term: header.position.term, payload: payload))
        }
        for entry in entries { cache.append(entry.payload, at: entry.index) }
        effects.persist.append(
            PersistRequest(
                hardState: batch.hardState, truncateFrom: batch.truncateFrom, entries: entries,
                ticket: batch.ticket,
                sendAfter: batch.sendAfter.map { .raft($0, payloads: []) }))
    }

    /// Sends a message. An append is sent as far as flow control and the cache allow, and the rest is reported to the
    /// core as held.
    private mutating func send(_ message: Message, into effects: inout ReplicaEffects) {
        guard case .append(_, let entries, _) = message.body, let first = entries.first?.position.index else {
            return effects.send.append(.raft(message, payloads: []))
        }
        // An append that follows held entries would only be rejected.
        guard held[message.to] == nil else { return }
        inflights.prepareToSend(from: first, to: message.to)
        guard !fetching.contains(message.to), inflights.hasCapacity(for: message.to) else {
            held[message.to] = first
            return
        }
        guard let payloads = cache.payloads(from: first, count: entries.count) else {
            fetching.insert(message.to)
            held[message.to] = first
            return effects.fetch.append(message)
        }
        let count = inflights.sendableCount(payloads, to: message.to)
        if count < payloads.count { held[message.to] = Index(first.value + UInt64(count)) }
        if count > 0 { send(message, payloads[..<count], into: &effects) }
    }

    private mutating func send(
        _ message: Message, _ payloads: ArraySlice<EntryPayload>, into effects: inout ReplicaEffects
    ) {
        for chunk in AppendSplitter.split(message, Array(payloads), maxBytes: settings.maxMessageBytes) {
            inflights.recordSent(chunk)
            effects.send.append(chunk)
        }
    }

    /// Sends an append whose payloads have been read from the log.
    mutating func handleFetched(_ message: Message, _ payloads: [EntryPayload]?, into effects: inout ReplicaEffects) {
        guard fetching.remove(message.to) != nil, core.role == .leader, message.term == core.term,
            case .append(let previous, let entries, _) = message.body
        else { return }
        guard let payloads, !payloads.isEmpty, payloads.count <= entries.count else {
            // Treat the entries as lost in transit. The peer's next response restarts probing.
            step(.linkLost(message.to), into: &effects)
            return
        }
        send(message, payloads[...], into: &effects)
        step(
            .sent(message.to, after: previous.index, upTo: Index(previous.index.value + UInt64(payloads.count))),
            into: &effects)
    }
}

extension PayloadSource {
    /// - Parameter offset: The entry's offset in the persist batch.
    fileprivate func payload(of index: Index, _ offset: Int) -> EntryPayload {
        switch self {
        case .none: return .empty
        case .proposals(let payloads):
            precondition(offset < payloads.count, "replica: a persist batch must match the step's proposals")
            return payloads[offset]
        case .message(let first, let payloads):
            precondition(
                index >= first && index.value - first.value < UInt64(payloads.count),
                "replica: a persist batch must match the received append")
            return payloads[Int(index.value - first.value)]
        }
    }
}
