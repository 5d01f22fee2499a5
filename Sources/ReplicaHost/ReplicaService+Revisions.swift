import NIOCore
import Raft
import Revisions
import Storage
import Wire

/// What doors ask of the store with revisions.
extension ReplicaService: RevisionDoor {
    package var revisions: (current: Int64, compacted: Int64) { revisionWatches.revisions }

    @discardableResult
    package func propose(
        _ command: RevisionCommand, client: [UInt8], answer: @escaping (RevisionResult<RevisionOutcome>) -> Void
    ) -> RequestToken {
        loop.assertInEventLoop()
        let request = proposals.newRequest()
        let payload = RevisionCodec.encode(command, time: clock.now, client: client, request: request)
        if let reason = (standsStill ? .servedByOthers : room.refusal()) ?? (hasRoom(for: payload.size) ? nil : .overloaded) ?? refusalOfStrangers {
            if reason != .stopped { figures.counters.proposalsFailed += 1 }
            answer(.unavailable(reason))
            return .answered
        }
        proposals.add(payload, start: WallClock.steady, patience: configuration.requestTimeoutNanoseconds, .revisions(answer))
        turn { gather(payload) }
        return .proposal(request)
    }

    /// This member can write nothing of what it is sent, so what it shows grows old; and another one leads.
    var standsStill: Bool { room.isFull && !room.isStopping && machine.core.leader != .none && machine.core.leader != identity.member }

    /// The first entry of this kind must not meet a member that has said that it is older: it would stop. One that was never there is taken for new: else a
    /// young cluster would wait for its last member.
    private var refusalOfStrangers: Unavailable? {
        guard revisions.current <= 1, !isLoneVoter else { return nil }
        let others = membership.present.filter { $0.id != identity.member }
        return others.allSatisfy { !rights.isOlder(than: .revisions, $0.id) } ? nil : .noLeader
    }

    // MARK: Reads

    @discardableResult
    package func read(
        _ operation: Operation, isSerializable: Bool, answer: @escaping (RevisionResult<OperationResult>) -> Void
    ) -> RequestToken {
        loop.assertInEventLoop()
        func refuse(_ reason: Unavailable) -> RequestToken {
            answer(.unavailable(reason))
            return .answered
        }
        if let reason = room.refusalOfReads { return refuse(reason) }
        figures.counters.revisions.count(asked: operation)
        let number = reads.newNumber()
        // A lone voter is its own majority, and the apply thread's queue has everything committed ahead of this read.
        guard isSerializable || isLoneVoter && isLeadingInFull else {
            guard confirm(number, .operation(operation, answer)) else { return refuse(.overloaded) }
            return .read(number)
        }
        guard revisionReads.order(number, answer) else { return refuse(.overloaded) }
        threads?.applier.submit(.readRevisions(number, operation))
        return .read(number)
    }

    @discardableResult
    package func catchUp(answer: @escaping (Unavailable?) -> Void) -> RequestToken {
        loop.assertInEventLoop()
        let reason = room.refusalOfReads
        if reason == nil, !(isLoneVoter && isLeadingInFull) {
            let number = reads.newNumber()
            if confirm(number, .catchUp(answer)) { return .read(number) }
            answer(.overloaded)
        } else {
            answer(reason)
        }
        return .answered
    }

    package func keptAnswer(to request: RangeRequest) -> ByteBuffer? {
        let answer = room.isQuarantined ? nil : answers.find(request)
        if answer != nil { figures.counters.revisions.ranges += 1 }
        return answer
    }

    package func keep(_ answer: ByteBuffer, to request: RangeRequest, revision: Int64) {
        if revision == revisions.current { answers.keep(answer, to: request) }
    }

    private func confirm(_ number: UInt64, _ question: RevisionReadDesk.Question) -> Bool {
        let patience = configuration.requestTimeoutNanoseconds
        guard revisionReads.confirm(number, question, start: WallClock.steady, patience: patience) else { return false }
        turn { step(.readRequested(number)) }
        return true
    }

    /// Answers when a quorum has confirmed that this member still leads and `index` is committed. It does not wait for apply.
    func confirmLeadership(committed index: Index, answer: @escaping (Unavailable?) -> Void) {
        if isLoneVoter, isLeading, index <= machine.core.committed { return answer(nil) }
        let (number, patience) = (reads.newNumber(), configuration.requestTimeoutNanoseconds)
        guard revisionReads.confirm(number, .catchUp(answer), start: WallClock.steady, patience: patience) else {
            return answer(.overloaded)
        }
        turn { step(.leadershipCheckRequested(number, committed: index)) }
    }

    /// A majority has confirmed that this read may be made.
    func releaseRevisionRead(_ number: UInt64) {
        switch revisionReads.released(number) {
        case .order(let number, let operation): threads?.applier.submit(.readRevisions(number, operation))
        case .answered(let delivery): deliver(delivery)
        case .leases: endLeases()
        case .nobody: break
        }
    }

    /// Asks a majority whether this member still leads, before it ends leases.
    func confirmLeases() -> Bool { confirm(reads.newNumber(), .leases) }

    // MARK: Watches

    package func openWatches(_ sink: any RevisionWatchSink) -> WatchStreamToken {
        loop.assertInEventLoop()
        return revisionWatches.open(sink)
    }

    package func add(_ watch: RevisionWatch, to stream: WatchStreamToken) {
        turnLater { [self] in
            if room.isQuarantined { return endWatches(.corrupt) }
            revisionWatches.add(watch, to: stream, at: WallClock.steady, into: &turns.deliveries)
        }
    }

    package func cancel(watch: Int64, of stream: WatchStreamToken) {
        turnLater { [self] in endingWatches { revisionWatches.cancel(watch, of: stream, into: &turns.deliveries) } }
    }

    package func requestProgress(of stream: WatchStreamToken) {
        turnLater { [self] in revisionWatches.wantProgress(of: stream, into: &turns.deliveries) }
    }

    package func resume(_ stream: WatchStreamToken) { turnLater { [self] in feed(stream.number) } }

    package func close(_ stream: WatchStreamToken) { turnLater { [self] in endingWatches { revisionWatches.close(stream) } } }

    /// Nothing happens here; their clients go on with another member where they were.
    func endWatches(_ reason: Unavailable = .servedByOthers) {
        endingWatches { revisionWatches.endAll(reason, into: &turns.deliveries) }
    }

    /// The apply thread looks for what was there before a change only as long as somebody wants to know.
    private func endingWatches(_ body: () -> Void) {
        let didNeedPrevious = revisionWatches.needsPrevious
        body()
        if didNeedPrevious, !revisionWatches.needsPrevious { threads?.applier.submit(.previousUnwanted) }
    }

    func feed(_ stream: UInt64) {
        guard let question = revisionWatches.question(of: stream, into: &turns.deliveries) else { return }
        threads?.applier.submit(.changes(question))
    }

    func makeRevisionDelivery(_ delivery: Delivery) {
        switch delivery {
        case .revisions(let watch, let events, let revision):
            if watch.takes(events) { give(events, to: watch, revision) }
        // Of thousands of watches that share a stream each gets its own copy, and they may all have the same past.
        case .pastRevisions(let watch, let events, let revision): give(events, to: watch, revision)
        case .progress(let stream, let watch, let revision):
            guard !stream.isOver else { return }
            if stream.isUpToDate {
                stream.sink.progress(watch: watch, revision: revision)
                stream.sink.flush()
            } else if watch == nil {
                stream.wantsProgress = true
            }
        case .flushRevisions(let stream): if !stream.isOver { stream.sink.flush() }
        case .feed(let stream):
            if !stream.isOver, !stream.isUpToDate, stream.sink.takesEvents { turn { feed(stream.number) } }
        default: break
        }
    }

    private func give(_ events: [SharedRevisionEvent], to watch: WatchedRange, _ revision: Int64) {
        guard !watch.isOver, let first = events.first else { return }
        if watch.stream.sink.takesEvents {
            watch.stream.sink.events(events, watch: watch.id, revision: revision)
        } else {
            turn { revisionWatches.fallBehind(watch, at: first.event.state.modified) }
        }
    }

    // MARK: What is applied

    func followRevisions(_ batch: AppliedBatch) {
        revisionWatches.follow(current: batch.revisions.current, compacted: batch.revisions.compacted)
        let now = WallClock.steady
        for place in batch.results.indices {
            // Timers start after the entries of earlier terms, which may reset checkpoints, and before this leader's own grants.
            let index = Index(batch.upTo.index.value - UInt64(batch.results.count - 1 - place))
            if index == machine.openingEntry { beginLeases(at: now) }
            guard case .revisions(let outcome, let events, _) = batch.results[place].outcome else { continue }
            if !events.isEmpty {
                answers.hear(events)
                revisionWatches.hear(events)
            }
            switch outcome {
            case .success(.operation(let result)): figures.counters.revisions.count(result)
            case .success(.granted(let lease, let seconds)):
                figures.counters.revisions.leasesGranted += 1
                leaseBook.granted(lease, seconds: seconds, at: now)
            case .success(.revoked(let leases)):
                figures.counters.revisions.leasesRevoked += UInt64(leases.count)
                leaseBook.revoked(leases)
            case .success(.checkpointed(let change)): leaseBook.checkpointed(change)
            case .success(.compacted), .success(.responseTooLarge), .failure: break
            }
        }
        leaseBook.noteApplied(upTo: batch.upTo.index)
        revisionWatches.flush(at: now, into: &turns.deliveries)
    }
}
