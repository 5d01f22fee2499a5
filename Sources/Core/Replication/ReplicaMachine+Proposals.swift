import Codec
import Members
import Raft

/// The path of proposals into the log, whether local or forwarded by a peer, and whether appended here or forwarded to
/// the leader.
extension ReplicaMachine {
    // MARK: Local proposals

    mutating func propose(_ payloads: [EntryPayload], into effects: inout ReplicaEffects) {
        guard !payloads.isEmpty else { return }
        // Fast path: the leader appends directly.
        if core.role == .leader, forwards.waiting.isEmpty, !payloads.contains(where: \.isMembership),
            append(payloads, isLocal: true, into: &effects)
        {
            return
        }
        guard forwards.hasCapacity else {
            effects.rejected += payloads.map(\.request)
            return
        }
        forwards.enqueue(payloads)
    }

    mutating func proposeAsLeader(_ payloads: [EntryPayload], into effects: inout ReplicaEffects) {
        if core.role == .leader, !payloads.isEmpty { _ = append(payloads, isLocal: false, into: &effects) }
    }

    /// Appends the payloads, unless the core rejects them or too many bytes are uncommitted. Entries stay in memory
    /// until a quorum has them on disk, so when peers' disks are full or very slow, this limit applies backpressure to
    /// the proposer.
    private mutating func append(_ payloads: [EntryPayload], isLocal: Bool, into effects: inout ReplicaEffects) -> Bool
    {
        guard cache.bytes < settings.maxCacheBytes + settings.maxUncommittedBytes else { return false }
        let changes = payloads.indices.map { _ -> ConfigurationChange? in nil }
        var allowed = alarms.enforce(on: payloads)
        let rejectedBytes = quota.enforce(on: &allowed)
        // The clock that ends a TTL also starts it. That of the member which received the request may be behind.
        for slot in allowed.indices where CommandCodec.hasTTL(allowed[slot]) {
            guard let clock else { return false }
            allowed[slot] = CommandCodec.stamped(allowed[slot], at: clock.time, ttlClockOffset: clock.ttlClockOffset)
            // Keys with one expiration are removed by one entry, which holds all their values in memory.
            self.clock?.time = Int64(clamping: Int128(clock.time) + 1)
        }
        guard let first = step(.proposed(changes), .proposals(allowed), into: &effects) else { return false }
        if let rejectedBytes { effects.bytesOverQuota = max(effects.bytesOverQuota ?? 0, rejectedBytes) }
        if isLocal { forwards.recordAppended(payloads, at: first, term: core.term) }
        return true
    }

    mutating func proposePending(into effects: inout ReplicaEffects) {
        if core.role == .leader {
            proposeWaiting(into: &effects)
            proposeChanges(into: &effects)
        } else if core.leader != .none {
            effects.send += forwards.retransmit(from: core.id, to: core.leader, term: core.term, at: now)
            if !forwards.waiting.isEmpty {
                effects.send += forwards.forward(from: core.id, to: core.leader, term: core.term, at: now)
            }
        }
    }

    private mutating func proposeWaiting(into effects: inout ReplicaEffects) {
        while !forwards.waiting.isEmpty, core.role == .leader {
            let payloads = forwards.dequeueBatch()
            guard let first = payloads.first else { continue }
            if first.isMembership, changes.freeSlots > 0 {
                changes.add(first, isLocal: true)
            } else if !append(
                first.isMembership ? [MembershipCodec.voided(first)] : payloads, isLocal: true, into: &effects)
            {
                // The append was rejected, for example during a leadership transfer. The proposals wait for this leader
                // or the next.
                return forwards.requeue(payloads)
            }
        }
    }

    // MARK: Membership changes

    private mutating func proposeChanges(into effects: inout ReplicaEffects) {
        while core.role == .leader, let next = changes.next(applied: applied.index) {
            let change = MembershipCodec.decode(next.payload)
            let isRejected = change.map {
                MembershipRules.rejection(of: $0, in: members) != nil
                    || MembershipRules.canonicalURLConflict($0, in: members) != nil
                    || MembershipRules.exceedsLearners($0, in: members, max: maxLearners)
            }
            let payload = isRejected ?? true ? MembershipCodec.voided(next.payload) : next.payload
            // The core rejects a change until an entry of its term is committed, and during another change or a
            // leadership transfer.
            guard let first = step(.proposed([payload.configurationChange]), .proposals([payload]), into: &effects)
            else {
                return
            }
            changes.removeFirst()
            if next.isLocal { forwards.recordAppended([next.payload], at: first, term: core.term) }
        }
    }

    /// Clears the leader's state and requeues local membership changes for the next leader.
    mutating func stopLeading() {
        noOpIndex = nil
        inflights.removeAll()
        fetching.removeAll()
        let local = changes.removeAll()
        if !local.isEmpty { forwards.requeue(local) }
    }

    // MARK: Peer messages

    /// Whether this member leads in `term` and has not yet put the forwarded proposals with this number into its log.
    package func isNewForward(_ number: UInt64, from member: MemberID, term: Term) -> Bool {
        core.role == .leader && term == core.term && inbox.isNew(number, from: member, term: term)
    }

    mutating func receive(_ message: PeerMessage, into effects: inout ReplicaEffects) {
        switch message {
        case .raft(let message, let payloads): receive(message, payloads, into: &effects)
        case .forward(let from, let to, let term, let number, let payloads):
            guard to == core.id else { return }
            handleForward(payloads, number, from: from, term: term, into: &effects)
        case .forwarded(let from, let to, let term, let number):
            guard to == core.id, from == core.leader, term == core.term else { return }
            forwards.sent.acknowledge(term: term, number: number, at: now)
        case .stateReport(let from, let to, let report):
            guard to == core.id else { return }
            let finding = comparison.receive(report, from: from, in: core.configuration, at: now)
            if let finding { effects.findings.append(finding) }
        // Handled by the runtime.
        case .denied, .leaseRequest, .leaseResponse, .health: break
        }
    }

    private mutating func receive(_ message: Message, _ payloads: [EntryPayload], into effects: inout ReplicaEffects) {
        guard case .append(let previous, let entries, let commit) = message.body else {
            switch message.body {
            case .appendAccepted(let matched): inflights.acknowledge(upTo: matched, by: message.from)
            case .snapshotInstalled(let position): inflights.acknowledge(upTo: position.index, by: message.from)
            case .appendRejected: inflights.reset(message.from)
            default: break
            }
            step(.received(message), into: &effects)
            return
        }
        guard payloads.count == entries.count, previous.index.value < UInt64.max - UInt64(entries.count) else { return }
        if let offset = payloads.firstIndex(where: { !$0.isApplicable }) {
            effects.rejectedAppend = (message.from, entries[offset].position.index)
            return
        }
        var normalized = message
        // Derive configuration changes from the payloads, not from the sender's headers, because the payloads are what
        // is applied.
        if payloads.contains(where: \.isMembership) || entries.contains(where: { $0.change != nil }) {
            let headers = zip(entries, payloads).map {
                EntryHeader(position: $0.position, change: $1.configurationChange)
            }
            normalized.body = .append(previous: previous, entries: headers, commit: commit)
        }
        step(.received(normalized), .message(first: previous.index.next, payloads), into: &effects)
    }

    /// Handles proposals that a peer has forwarded to this member as the leader.
    private mutating func handleForward(
        _ payloads: [EntryPayload], _ number: UInt64, from: MemberID, term: Term, into effects: inout ReplicaEffects
    ) {
        guard core.role == .leader, term == core.term, core.configuration.contains(from) else { return }
        var acknowledged = number
        switch inbox.classify(number, from: from, term: term) {
        case .gap: return
        // This also answers the probes of `ForwardStream`.
        case .duplicate(let last): acknowledged = last
        case .next:
            // New keys must also respect the limits that apply to local clients.
            let applicable = payloads.filter {
                $0.isApplicable && ($0.kind != EntryKind.keys.rawValue || CommandCodec.isProposable($0))
            }
            let membership = applicable.filter(\.isMembership)
            let queued = membership.prefix(changes.freeSlots)
            let direct =
                applicable.filter { !$0.isMembership } + membership.dropFirst(queued.count).map(MembershipCodec.voided)
            // Without an acknowledgement, the sender resends the message to this leader or the next.
            if !direct.isEmpty, !append(direct, isLocal: false, into: &effects) { return }
            for payload in queued { changes.add(payload, isLocal: false) }
            inbox.accept(number, from: from)
        }
        effects.send.append(.forwarded(from: core.id, to: from, term: term, number: acknowledged))
    }
}

extension EntryPayload {
    fileprivate var isMembership: Bool { kind == EntryKind.membership.rawValue }
}
