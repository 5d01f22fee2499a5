import Auth
import Background
import MVCC
import ReplicaCore
import StateStore
import StorageFiles
import Synchronization

import struct NIOConcurrencyHelpers.NIOLockedValueBox

/// The apply thread's part of v3 reads. It answers what is in memory, and detaches the rest for the read pools.
///
/// Single keys have their own pool, so that they never wait behind ranges. All other reads ("scans") are detached only when their
/// pool is about to run them, so that few of them keep old write buffers in memory. See docs/architecture/reads.md.
///
/// `@unchecked Sendable`: confined to the apply thread. Jobs use only the constants, which are Sendable themselves.
final class V3Reads: @unchecked Sendable {
    enum Request: Sendable {
        /// The next step of a cursor.
        case read(ReadCursor, number: UInt64)
        case cancellable(CancellableRead)
        /// Removes a read whose client has left from the queue.
        case withdraw(number: UInt64)
        /// Reads the history for a group of unsynced watchers.
        case history(HistoryQuery)
        /// Lists the keys of a large lease. All entries that were applied before the request are flushed.
        case leaseKeys(Int64)
    }

    let points: ReadPool
    private let scans: ReadPool
    private let environment: ReadPool.Environment
    private let wakeApplyThread: @Sendable () -> Void
    private let findings = NIOLockedValueBox(ReadFindings())
    /// The scans that are detached and have not ended.
    private let runningScans = Atomic<Int>(0)
    private var waitingScans = ClientQueue<Request>()
    /// The tickets of the reads in `waitingScans`, by their number.
    private var tickets: [UInt64: UInt64] = [:]
    /// The jobs for `submitJobs`.
    private var newPoints: [ReadPool.Job] = []
    private var newScans: [ReadPool.Job] = []

    /// Whether the pool for single keys takes the read. It cannot be cancelled there, so it must be small.
    static func isPointRead(_ operation: Operation) -> Bool {
        guard case .range(let request) = operation else { return false }
        return request.range.end == .single && request.range.start.count <= 1024
    }

    /// Further single keys wait with the scans, where clients take turns and a read can be withdrawn.
    private static let maxQueuedPoints = 1024
    private static let maxRunningScans = 8
    /// The limits for one history query, after which other work runs.
    private static let maxHistoryEvents = 4096
    private static let maxHistoryBytes = 1 << 20
    private static let shortHistoryRevisions: Int64 = 64
    /// A larger revision is read in pieces.
    private static let historyPieceLimit = RangeLimit(keys: ApplyWorker.largeDeletionLimit.keys, bytes: 8 << 20)

    init(_ environment: ReadPool.Environment, wakeApplyThread: @escaping @Sendable () -> Void) {
        (self.environment, self.wakeApplyThread) = (environment, wakeApplyThread)
        points = ReadPool(name: "read", maxThreads: 24, environment)
        // Lists can keep every core busy, and writes must not wait for them.
        scans = ReadPool(name: "range", maxThreads: 4, hasLowPriority: true, environment)
    }

    /// Closes all connections of the pools. A detached read is valid for any later state, so it may run after `resume` even if a
    /// snapshot has replaced the file.
    func suspend() {
        for pool in [points, scans] { pool.suspend() }
        findings.withLockedValue { $0 = ReadFindings() }
    }

    func resume() throws(StorageError) { for pool in [points, scans] { try pool.resume() } }

    // MARK: One turn of the apply thread

    /// Passes on what earlier reads have found, and reads ahead for the Bloom filter.
    func beginTurn(_ machine: StateMachine) {
        var found = ReadFindings()
        findings.withLockedValue { swap(&$0, &found) }
        machine.learn(found)
        guard let (key, count) = machine.takeFilterReadAhead(), points.roomForHints > 0 else { return }
        let job = ReadPool.Job { (file) throws(StorageError) in
            try file.prefetch(count, keysOf: KeyRange(key, .open))
            return nil
        }
        points.submit([job])
    }

    /// Returns the result if there is one already.
    func handle(_ request: Request, _ machine: StateMachine) throws(StorageError) -> LoopMessage? {
        switch request.unwrapped {
        case nil, .cancellable: return nil
        case .withdraw(let number):
            if let ticket = tickets.removeValue(forKey: number) { _ = waitingScans.remove(ticket) }
            return nil
        case .read(let cursor, let number):
            if let page = try machine.readFromMemory(cursor) {
                if case .success(let page) = page, !page.isLast { pin(cursor) }
                return .v3Read(number: number, MVCCResult(page, revision: machine.revisions.current))
            }
            if Self.isPointRead(cursor.operation), points.count + newPoints.count < Self.maxQueuedPoints {
                newPoints.append(ReadPool.Job(run: makeStep(of: cursor, number, machine)))
            } else {
                tickets[number] = waitingScans.append(request, from: cursor.client)
            }
            return nil
        case .history(let query):
            guard machine.isHistoryStored(from: query.from, cursor: query.cursor) else { return try readHistory(query, machine) }
            if query.wantsPrevious { machine.wantsPrevious = true }
        case .leaseKeys: break
        }
        _ = waitingScans.append(request, from: [])
        return nil
    }

    /// Detaches the scans for which there is room now.
    func startScans(_ machine: StateMachine, _ messages: inout [LoopMessage]) throws(StorageError) {
        while runningScans.load(ordering: .sequentiallyConsistent) < Self.maxRunningScans, let request = waitingScans.popFirst() {
            if let message = try start(request, machine) { messages.append(message) }
        }
    }

    /// Hands the new jobs to the pools. The results of all applied entries must have been posted, so that the event loop never
    /// gets a result that is ahead of it.
    func submitJobs() {
        points.submit(newPoints)
        scans.submit(newScans)
        (newPoints, newScans) = ([], [])
    }

    // MARK: Scans

    private func start(_ request: Request, _ machine: StateMachine) throws(StorageError) -> LoopMessage? {
        switch request.unwrapped {
        case .read(let cursor, let number):
            tickets[number] = nil
            let isFirst = !cursor.hasBegun
            startScan(makeStep(of: cursor, number, machine))
            if isFirst { pin(cursor) }
        case .history(let query):
            let history = machine.detachCatchUp(
                from: query.from, cursor: query.cursor, in: query.ranges, wantsPrevious: query.wantsPrevious,
                maxChanges: Self.maxHistoryEvents,
                maxBytes: Self.maxHistoryBytes, pieceLimit: Self.historyPieceLimit, compacted: query.compacted)
            let buffered = try bufferedRest(of: query, machine)
            startScan { (file) throws(StorageError) in
                let found = try history.run(on: file)
                if let buffered, found.rest == nil, found.next == buffered.from {
                    return .changes(query, found.events + buffered.events, next: buffered.next, rest: nil)
                }
                return .changes(query, found.events, next: found.next, rest: found.rest)
            }
        case .leaseKeys(let lease):
            startScan { (file) throws(StorageError) in
                .leaseKeys(LeaseKeyQuery(lease: lease, .all), try file.flushedKeys(ofLease: lease))
            }
        case nil, .cancellable, .withdraw: break
        }
        return nil
    }

    private func pin(_ cursor: ReadCursor) { cursor.pin = RevisionPins.Pin(cursor.oldestRevision, in: environment.pins) }

    private func makeStep(of cursor: ReadCursor, _ number: UInt64, _ machine: StateMachine)
        -> @Sendable (RevisionReader) throws(StorageError) -> LoopMessage?
    {
        let step = machine.detachStep(of: cursor)
        return { [findings] (file) throws(StorageError) in
            let (page, found) = try file.run(step)
            // Before the page is posted, so that the client's next request finds the counts.
            findings.withLockedValue { $0.append(found) }
            return .v3Read(number: number, MVCCResult(page, revision: step.revision))
        }
    }

    private func startScan(_ body: @escaping @Sendable (RevisionReader) throws(StorageError) -> LoopMessage?) {
        runningScans.add(1, ordering: .sequentiallyConsistent)
        let job = ReadPool.Job { [self] (file) throws(StorageError) in
            defer {
                // Others may be waiting for this place.
                if runningScans.subtract(1, ordering: .sequentiallyConsistent).oldValue == Self.maxRunningScans {
                    wakeApplyThread()
                }
            }
            Failpoint.hit("tree.read.scan")
            return try body(file)
        }
        newScans.append(job)
    }

    /// The unflushed end of a short history, which etcd would send in one response with its start.
    private func bufferedRest(of query: HistoryQuery, _ machine: StateMachine) throws(StorageError) -> (
        from: Int64, events: [MVCCEvent], next: Int64
    )? {
        let (stored, current) = (machine.storedRevision, machine.revisions.current)
        guard query.cursor == nil, stored < current, current - query.from < Self.shortHistoryRevisions else { return nil }
        var rest = query
        rest.from = stored + 1
        guard case .changes(_, let events, let next, nil) = try readHistory(rest, machine) else { return nil }
        return (rest.from, events, next)
    }

    /// The rest of the history is in the write buffers, and its result is ordered with the applied entries.
    private func readHistory(_ query: HistoryQuery, _ machine: StateMachine) throws(StorageError) -> LoopMessage {
        let found = try machine.catchUp(
            from: query.from, cursor: query.cursor, in: query.ranges, wantsPrevious: query.wantsPrevious,
            maxChanges: Self.maxHistoryEvents,
            maxBytes: Self.maxHistoryBytes, pieceLimit: Self.historyPieceLimit, compacted: query.compacted,
            isRetained: environment.pins.isAvailable)
        return .changes(query, found.events, next: found.next, rest: found.rest)
    }
}

extension V3Reads.Request {
    /// The request to run; nil if it is cancelled.
    fileprivate var unwrapped: Self? { if case .cancellable(let read) = self { read.request } else { self } }
}
