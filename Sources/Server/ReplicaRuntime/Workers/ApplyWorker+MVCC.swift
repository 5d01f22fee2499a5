import Codec
import MVCC
import ReplicaCore
import Storage

/// The apply thread's reads of the MVCC store.
extension ApplyWorker {
    func read(_ number: UInt64, _ operation: Operation, _ messages: inout [LoopMessage]) throws(StorageError) {
        try reader.beginRead()
        let revisions = stateMachine.revisions
        let revision = revisions.current
        let result: MVCCResult<OperationResult>
        switch try stateMachine.read(operation, maxKeys: ApplyWorker.maxKeysPerStep, maxBytes: V3ScanWorker.maxOrdinaryBytes) {
        case .success? where !isAvailable(operation), nil where !isAvailable(operation):
            result = .refused(.compacted, revision: revision)
        case .success(let found)?:
            result = .done(found, revision: revision)
            pinRevision(for: operation, found)
        case .failure(let error)?: result = .refused(error, revision: revision)
        // Requeue the read so that other work runs first.
        case nil where stateMachine.isCountInProgress: return submit(.readMVCC(number, resumed(operation)))
        case nil:
            let read = V3ScanWorker.Read(
                number: number, operation: operation, revisions: revisions, skippedRevisions: stateMachine.skippedRevisions)
            if v3ScanWorker.submit(read, to: self) { return }
            result = .unavailable(.overloaded)
        }
        messages.append(.v3Read(number: number, result))
        let bytes = result.bytes
        if bytes > ApplyWorker.largeResultBytes { postWithBackpressure(&messages, bytes: bytes) }
    }

    /// Takes a few milliseconds.
    private static let maxKeysPerStep = 5000

    /// Whether the revision of a continued read still exists. Check it after the read, because a compaction may have removed rows
    /// meanwhile.
    private func isAvailable(_ operation: Operation) -> Bool {
        guard case .range(let request) = operation, request.isInProgress else { return true }
        return isAvailable(request.revision)
    }

    private func isAvailable(_ revision: Int64) -> Bool {
        revision >= stateMachine.revisions.compacted || flushWorker.revisionPins.isAvailable(revision)
    }

    /// Pins the revision of a read and returns the operation to requeue.
    private func resumed(_ operation: Operation) -> Operation {
        guard case .range(var request) = operation, request.revision != 0 else { return operation }
        flushWorker.revisionPins.pin(request.revision, isFirst: !request.isInProgress, at: WallClock.monotonic)
        request.isInProgress = true
        return .range(request)
    }

    /// Pins the revision of a chunked read that has more chunks to come.
    private func pinRevision(for operation: Operation, _ found: OperationResult) {
        guard case .range(let request) = operation, request.maxChunkBytes < .max, case .range(let result) = found, result.hasMore
        else { return }
        let revision = request.revision == 0 ? stateMachine.revisions.current : request.revision
        flushWorker.revisionPins.pin(revision, isFirst: !request.isContinuation, at: WallClock.monotonic)
    }

    func serveChunk(_ query: V3ScanWorker.ChunkQuery) throws(StorageError) {
        try reader.beginRead()
        let chunk: PagedSnapshot<V3ScanWorker.Interruption>.Page
        switch query.kind {
        case .states(let range, let limit, let withValues):
            chunk = .states(try stateMachine.states(in: range, at: query.revision, limit: limit, withValues: withValues))
        case .count(let range):
            let (count, next) = try stateMachine.count(in: range, at: query.revision, maxKeys: ApplyWorker.maxKeysPerStep)
            chunk = .count(count, next: next)
        }
        guard isAvailable(query.revision) else { return query.reply.submit(nil) }
        flushWorker.revisionPins.pin(query.revision, isFirst: false, at: WallClock.monotonic)
        query.reply.submit(chunk)
    }

    func readHistory(_ query: HistoryQuery, _ messages: inout [LoopMessage]) throws(StorageError) {
        try reader.beginRead()
        let found = try stateMachine.catchUp(
            from: query.from, cursor: query.cursor, in: query.ranges, wantsPrevious: query.wantsPrevious,
            maxChanges: ApplyWorker.maxHistoryEvents,
            maxBytes: ApplyWorker.maxHistoryBytes, pieceLimit: ApplyWorker.historyPieceLimit)
        messages.append(.changes(query, found.events, next: found.next, rest: found.rest))
        // Backpressure: thousands of streams may catch up at once, each with its own copy of the same large events.
        var bytes = 0
        for event in found.events { bytes += event.state.bytes + (event.previous?.bytes ?? 0) }
        if bytes > ApplyWorker.largeResultBytes { postWithBackpressure(&messages, bytes: bytes) }
    }

    /// The limits for one history query, after which other work runs.
    private static let maxHistoryEvents = 4096
    private static let maxHistoryBytes = 1 << 20
    /// A larger revision is read in pieces.
    private static let historyPieceLimit = RangeLimit(keys: largeDeletionLimit.keys, bytes: 8 << 20)

    /// A deletion of this size is left to the flush thread.
    static let largeDeletionLimit = RangeLimit(
        keys: Failpoint.limit("ETCLITE_LARGE_DELETION_KEYS", otherwise: 10_000), bytes: 8 << 20)
}

extension MVCCResult<OperationResult> {
    /// The approximate size in memory.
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
        case .range(let result): sum(result.keyValues)
        case .put(let previous): sum(previous.map { [$0] } ?? [])
        case .deleted(_, let previous): sum(previous)
        case .txn(_, let results): results.reduce(0) { $0 + $1.bytes }
        }
    }
}
