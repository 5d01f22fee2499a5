import Auth
import DequeModule
import MVCC
import ReplicaCore
import Storage
import Synchronization

import struct NIOConcurrencyHelpers.NIOLockedValueBox

/// The apply thread's part of v3 reads. It answers what is in memory, and detaches the rest for the read pools.
///
/// Single keys have their own pool, so that they never wait behind ranges. All other reads ("scans") are detached only when their
/// pool is about to run them, which bounds the memory of their overlays.
///
/// `@unchecked Sendable`: confined to the apply thread. Jobs use only the constants, which are Sendable themselves.
final class V3Reads: @unchecked Sendable {
    struct ClientRead: Sendable {
        let number: UInt64
        let operation: Operation
        /// Nil for a read of one key.
        var cancellation: CancellationToken?
        /// The ranges that were added to the count index for this read.
        var indexed: [KeyRange] = []
    }

    enum Request: Sendable {
        case read(ClientRead)
        case cancellable(CancellableRead)
        /// One chunk of a read that `V3ScanWorker` runs.
        case chunk(V3ScanWorker.ChunkQuery)
        /// Reads the history for a group of unsynced watchers.
        case history(HistoryQuery)
        /// Adds `rest` to the count index, and then repeats the read. The pages of `loaded` have just been prefetched.
        case index(ClientRead, rest: KeyRange, loaded: KeyRange?)
        /// Lists the keys of a large lease. All entries that were applied before the request are flushed.
        case leaseKeys(Int64)
        /// Reads for which a pool had no connection.
        case run([ReadPool.Job])
    }

    let points: ReadPool
    let prefetches: ReadPool
    private let scans: ReadPool
    let scanWorker: V3ScanWorker
    private let environment: ReadPool.Environment
    /// Queues a request for the apply thread; with nil, only wakes it.
    private let submit: @Sendable (Request?) -> Void
    private let findings = NIOLockedValueBox(ReadFindings())
    /// The scans that are detached and have not ended.
    private let runningScans = Atomic<Int>(0)
    private var waitingScans = Deque<Request>()
    /// The jobs for `submitJobs`.
    private var newPoints: [ReadPool.Job] = []
    private var newScans: [ReadPool.Job] = []
    private var pointCapacity = 0

    /// Whether the pool for single keys takes the read. It cannot be cancelled there, so it must be small.
    static func isPointRead(_ operation: Operation) -> Bool {
        guard case .range(let request) = operation else { return false }
        return request.range.end == .single && request.range.start.count <= 1024
    }

    /// The event loop admits no more reads than this, but it forgets those that are cancelled.
    private static let maxQueued = 65_536
    private static let maxRunningScans = 16
    /// The limits for one history query, after which other work runs.
    private static let maxHistoryEvents = 4096
    private static let maxHistoryBytes = 1 << 20
    private static let shortHistoryRevisions: Int64 = 64
    /// A larger revision is read in pieces.
    private static let historyPieceLimit = RangeLimit(keys: ApplyWorker.largeDeletionLimit.keys, bytes: 8 << 20)

    init(_ environment: ReadPool.Environment, submit: @escaping @Sendable (Request?) -> Void) {
        (self.environment, self.submit) = (environment, submit)
        points = ReadPool(name: "read", maxThreads: 16, maxQueued: Self.maxQueued, environment)
        // Fewer, because each may build a response of `ReadLimits.responseBytes`.
        scans = ReadPool(name: "range", maxThreads: 4, maxQueued: Self.maxRunningScans, environment)
        prefetches = ReadPool(name: "prefetch", maxThreads: 16, maxQueued: 512, environment)
        scanWorker = V3ScanWorker(mailbox: environment.mailbox) { submit($0) }
        for pool in [points, scans] { pool.onUnavailable.set { submit(.run($0)) } }
    }

    /// Closes all connections of the pools. A detached read is valid for any later state, so it may run after `resume` even if a
    /// snapshot has replaced the file.
    func suspend() {
        for pool in [prefetches, points, scans] { pool.suspend() }
        findings.withLockedValue { $0 = ReadFindings() }
    }

    func resume() { for pool in [points, scans, prefetches] { pool.resume() } }

    // MARK: One turn of the apply thread

    /// Passes on what earlier reads have found, and reads ahead for the Bloom filter.
    func beginTurn(_ machine: StateMachine) {
        var found = ReadFindings()
        findings.withLockedValue { swap(&$0, &found) }
        machine.learn(found)
        guard let (key, count) = machine.takeFilterReadAhead(), prefetches.capacity > 0 else { return }
        let job = ReadPool.Job { (file) throws(StorageError) in
            try file.prefetch(count, keysOf: KeyRange(key, .open))
            return nil
        }
        prefetches.submit([job])
    }

    /// Returns the result if there is one already.
    func handle(_ request: Request, _ machine: StateMachine, _ reader: StateReader) throws(StorageError) -> LoopMessage? {
        switch request.unwrapped {
        case nil, .cancellable: return nil
        case .read(let read):
            if machine.isInMemory(read.operation) {
                try reader.beginRead()
                if let result = try machine.read(read.operation, maxBytes: V3ScanWorker.maxOrdinaryBytes) {
                    return .v3Read(number: read.number, MVCCResult(result, revision: machine.revisions.current))
                }
            }
            guard Self.isPointRead(read.operation) else {
                guard waitingScans.count < Self.maxQueued else { return .v3Read(number: read.number, .unavailable(.overloaded)) }
                break
            }
            if newPoints.isEmpty { pointCapacity = points.capacity }
            guard newPoints.count < pointCapacity else { return .v3Read(number: read.number, .unavailable(.overloaded)) }
            if let refusal = refusal(of: read, machine) { return refusal }
            let detached = machine.detach(read.operation)
            newPoints.append(ReadPool.Job { [self] (file) throws(StorageError) in try run(detached, of: read, on: file) })
            return nil
        case .history(let query):
            guard machine.isHistoryStored(from: query.from, cursor: query.cursor) else { return try readHistory(query, machine) }
            if query.wantsPrevious { machine.wantsPrevious = true }
        case .index(let read, var rest, let loaded?):
            try machine.index(loaded)
            rest.start = loaded.start
            waitingScans.append(.index(read, rest: rest, loaded: nil))
            return nil
        case .run(let jobs):
            let file = try environment.makeReader(reader)
            for job in jobs {
                guard let message = try job.run(file) else { continue }
                try file.endRead()
                environment.mailbox.postWithBackpressure([message], bytes: message.resultBytes)
            }
            try file.endRead()
            return nil
        case .chunk, .index, .leaseKeys: break
        }
        waitingScans.append(request)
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
        case .read(let read):
            if let refusal = refusal(of: read, machine) { return refusal }
            let detached = machine.detach(read.operation, indexed: read.indexed)
            startScan(holding: detached.oldestRevision) { [self] (file) throws(StorageError) in
                try run(detached, of: read, on: file)
            }
        case .chunk(let query):
            let chunk: DetachedChunk<V3ScanWorker.Interruption> = machine.detach(query.kind, at: query.revision)
            startScan(holding: query.revision) {
                [environment] (file) throws(StorageError) in
                let page = try chunk.run(on: file)
                if page != nil { environment.pins.pin(query.revision, isFirst: false, at: WallClock.monotonic) }
                query.reply.submit(page)
                return nil
            }
        case .history(let query):
            let history = machine.detachCatchUp(
                from: query.from, cursor: query.cursor, in: query.ranges, wantsPrevious: query.wantsPrevious,
                maxChanges: Self.maxHistoryEvents,
                maxBytes: Self.maxHistoryBytes, pieceLimit: Self.historyPieceLimit, compacted: query.compacted)
            let buffered = try bufferedRest(of: query, machine)
            startScan(holding: nil) { (file) throws(StorageError) in
                let found = try history.run(on: file)
                if let buffered, found.rest == nil, found.next == buffered.from {
                    return .changes(query, found.events + buffered.events, next: buffered.next, rest: nil)
                }
                return .changes(query, found.events, next: found.next, rest: found.rest)
            }
        case .index(let read, let rest, _):
            guard let bucket = machine.uncountedBucket(in: rest) else { return try start(.read(read), machine) }
            startScan(holding: nil) { [submit] (file) throws(StorageError) in
                try file.prefetch(bucket: bucket)
                submit(.index(read, rest: rest, loaded: bucket))
                return nil
            }
        case .leaseKeys(let lease):
            startScan(holding: nil) { (file) throws(StorageError) in
                .leaseKeys(LeaseKeyQuery(lease: lease, .all), try file.flushedKeys(ofLease: lease))
            }
        case nil, .cancellable, .run: break
        }
        return nil
    }

    /// - Parameter revision: The revision whose rows no compaction may delete until the job has ended.
    private func startScan(
        holding revision: Int64?, _ body: @escaping @Sendable (RevisionReader) throws(StorageError) -> LoopMessage?
    ) {
        runningScans.add(1, ordering: .sequentiallyConsistent)
        // Overlapping chunks would otherwise hold a revision for ever.
        let revision = revision.flatMap { environment.pins.hasExpired($0) ? nil : $0 }
        if let revision { environment.pins.hold(revision) }
        let job = ReadPool.Job { [self] (file) throws(StorageError) in
            defer {
                if let revision { environment.pins.release(revision) }
                // Others may be waiting for this place.
                if runningScans.subtract(1, ordering: .sequentiallyConsistent).oldValue == Self.maxRunningScans { submit(nil) }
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

    /// Refuses a continued read whose revision no longer exists.
    private func refusal(of read: ClientRead, _ machine: StateMachine) -> LoopMessage? {
        guard case .range(let request) = read.operation, request.isInProgress, request.revision < machine.revisions.compacted,
            !environment.pins.isAvailable(request.revision)
        else { return nil }
        return .v3Read(number: read.number, .refused(.compacted, revision: machine.revisions.current))
    }

    // MARK: On a thread of a pool

    private func run(_ detached: DetachedRead, of read: ClientRead, on file: RevisionReader) throws(StorageError) -> LoopMessage?
    {
        let (outcome, found) = try detached.run(on: file)
        let revision = detached.revisions.current
        switch outcome {
        case .finished(let result):
            // Before the result is posted, so that the client's next page finds its count.
            findings.withLockedValue { if $0.bytes + found.bytes <= ReadFindings.maxBytes { $0.append(found) } }
            if case .range(let request) = read.operation, request.maxChunkBytes < .max, case .success(.range(let page)) = result,
                page.hasMore
            {
                environment.pins.pin(detached.oldestRevision, isFirst: !request.isContinuation, at: WallClock.monotonic)
            }
            return .v3Read(number: read.number, MVCCResult(result, revision: revision))
        case .compacted: submit(.read(read))
        case .unindexed(let range):
            var read = read
            read.indexed.append(range)
            submit(.index(read, rest: range, loaded: nil))
        case .tooLarge:
            let long = V3ScanWorker.Read(
                number: read.number, operation: read.operation, revisions: detached.revisions,
                skippedRevisions: detached.skippedRevisions, cancellation: read.cancellation ?? CancellationToken())
            if !scanWorker.submit(long) { return .v3Read(number: read.number, .unavailable(.overloaded)) }
        }
        return nil
    }
}

extension V3Reads.Request {
    /// The request to run; nil if it is cancelled.
    fileprivate var unwrapped: Self? {
        switch self {
        case .cancellable(let read): read.request
        case .read(let read), .index(let read, _, _): read.cancellation?.isCancelled == true ? nil : self
        case .chunk, .history, .leaseKeys, .run: self
        }
    }
}
