import Revisions
import Storage

/// What the apply thread does for the store with revisions besides applying entries. Called by whoever holds `lane`.
extension Applier {
    func read(_ number: UInt64, _ operation: Operation, _ messages: inout [LoopMessage]) throws(StorageError) {
        try file.hold()
        let revisions = applier.revisions
        let revision = revisions.current
        let result: RevisionResult<OperationResult>
        switch try applier.read(operation, keysMax: Applier.keysAtOneGo, maxBytes: LongRevisionReads.maxOrdinaryBytes) {
        case .success? where !isThere(operation), nil where !isThere(operation): result = .refused(.compacted, revision: revision)
        case .success(let found)?:
            result = .done(found, revision: revision)
            holdHistory(for: operation, found)
        case .failure(let refusal)?: result = .refused(refusal, revision: revision)
        // Everybody else has a turn first.
        case nil where applier.isCountUnderWay: return submit(.readRevisions(number, begun(operation)))
        case nil:
            if longRevisionReads.submit(.init(number: number, operation: operation, revisions: revisions), to: self) { return }
            result = .unavailable(.overloaded)
        }
        messages.append(.revisionRead(number: number, result))
        let bytes = result.bytes
        if bytes > Applier.bytesReadAlone { postInTurn(&messages, bytes: bytes) }
    }

    /// A few milliseconds.
    private static let keysAtOneGo = 5000

    /// Asked behind a read: what a later piece of something longer needed may have gone after a compaction.
    private func isThere(_ operation: Operation) -> Bool {
        guard case .range(let request) = operation, request.hasBegun else { return true }
        return isThere(request.revision)
    }

    private func isThere(_ revision: Int64) -> Bool { revision >= applier.revisions.compacted || tree.history.has(revision) }

    /// As it is asked again.
    private func begun(_ operation: Operation) -> Operation {
        guard case .range(var request) = operation, request.revision != 0 else { return operation }
        tree.history.note(request.revision, isFirst: !request.hasBegun, at: WallClock.steady)
        request.hasBegun = true
        return .range(request)
    }

    /// What the next pieces need stays for them.
    private func holdHistory(for operation: Operation, _ found: OperationResult) {
        guard case .range(let request) = operation, request.pieceBytesMax < .max, case .range(let result) = found, result.isMore else { return }
        let revision = request.revision == 0 ? applier.revisions.current : request.revision
        tree.history.note(revision, isFirst: !request.isLaterPiece, at: WallClock.steady)
    }

    func answer(_ question: LongRevisionReads.Question) throws(StorageError) {
        try file.hold()
        let piece: RevisionPieces<LongRevisionReads.Interruption>.Piece
        switch question.what {
        case .states(let range, let limit, let withValues):
            piece = .states(try applier.states(in: range, at: question.revision, limit: limit, withValues: withValues))
        case .count(let range):
            let (count, next) = try applier.count(in: range, at: question.revision, keysMax: Applier.keysAtOneGo)
            piece = .count(count, next: next)
        }
        guard isThere(question.revision) else { return question.reply.submit(nil) }
        tree.history.note(question.revision, isFirst: false, at: WallClock.steady)
        question.reply.submit(piece)
    }

    func look(_ question: RevisionWatchDesk.Question, _ messages: inout [LoopMessage]) throws(StorageError) {
        if question.wantsPrevious { applier.wantsPrevious = true }
        try file.hold()
        let revisions = applier.revisions
        // Compacted meanwhile: the loop knows by now, and ends those watches when they ask again.
        guard question.from >= revisions.compacted else { return messages.append(.changes(question, [], next: question.from)) }
        let found = try applier.changes(
            from: question.from, upTo: revisions.current, changesMax: Applier.changesMax, bytesMax: Applier.changeBytesMax,
            wantsPrevious: question.wantsPrevious, in: question.ranges)
        messages.append(.changes(question, found.events, next: found.next))
        // Backpressure: thousands of streams may catch up at once, each with its own copy of the same large events.
        var bytes = 0
        for event in found.events { bytes += event.state.bytes + (event.previous?.bytes ?? 0) }
        if bytes > Applier.bytesReadAlone { postInTurn(&messages, bytes: bytes) }
    }

    /// Of the past, at one go: then others have their turn.
    private static let changesMax = 4096
    private static let changeBytesMax = 1 << 20
}

extension RevisionResult<OperationResult> {
    /// Roughly what it takes in memory.
    var bytes: Int {
        if case .done(let result, _) = self { result.bytes } else { 0 }
    }
}

extension AppliedOutcome {
    /// The approximate memory of the ranges and previous states that it reports to a client.
    var responseBytes: Int {
        if case .revisions(.success(.operation(let result)), _, _) = self { result.bytes } else { 0 }
    }
}

extension OperationResult {
    fileprivate var bytes: Int {
        func sum(_ states: [KeyValue]) -> Int { states.reduce(0) { $0 + $1.bytes } }
        return switch self {
        case .range(let result): sum(result.found)
        case .put(let previous): sum(previous.map { [$0] } ?? [])
        case .deleted(_, let previous): sum(previous)
        case .txn(_, let results): results.reduce(0) { $0 + $1.bytes }
        }
    }
}
