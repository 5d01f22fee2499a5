import Auth
import DequeModule
import MVCC
import ReplicaCore
import StateStore
import StorageFiles
import Synchronization
import Workers

/// The apply thread's part of reading past events and the keys of large leases. It answers what is in the write
/// buffers, and detaches the rest for the pool of scans.
///
/// A query is detached only when the pool is about to run it, because it then holds the events of its unflushed end.
///
/// `@unchecked Sendable`: confined to the apply thread. Jobs use only the constants, which are Sendable themselves.
final class CatchUpReads: DetachedReads, @unchecked Sendable {
    private let pools: ReadPools
    private let v2Scans: V2ScanWorker
    private let wakeApplyThread: @Sendable () -> Void
    /// The scans that are detached and have not ended.
    private let runningScans = Atomic<Int>(0)
    private var waitingScans = Deque<CatchUpRequest>()
    /// Leases are listed one at a time, because the keys of each may take a quarter of the memory budget.
    private var waitingLeases = Deque<CatchUpRequest>()
    private let isListingLease = Atomic<Bool>(false)

    private static let maxRunningScans = 8
    /// The limits for one catch-up query, after which other work runs.
    private static let maxQueryEvents = 4096
    private static let maxQueryBytes = 1 << 20
    private static let shortCatchUpRevisions: Int64 = 64
    /// A larger revision is read in pieces.
    private static let revisionPieceLimit = RangeLimit(keys: ApplyWorker.largeDeletionLimit.keys, bytes: 8 << 20)

    init(_ pools: ReadPools, v2Scans: V2ScanWorker, wakeApplyThread: @escaping @Sendable () -> Void) {
        self.pools = pools
        self.v2Scans = v2Scans
        self.wakeApplyThread = wakeApplyThread
    }

    func suspend() { pools.suspend() }
    func resume(_ machine: StateMachine) throws(StorageError) { try pools.resume(machine) }
    func beginStep(_ machine: StateMachine) { pools.beginTurn(machine) }
    func submit(_ listing: V2Listing) { v2Scans.submit(listing) }
    func submit(_ scan: V2WatchScan) { v2Scans.submit(scan) }

    func handle(_ request: CatchUpRequest, _ machine: StateMachine) throws(StorageError) -> LoopMessage? {
        if case .revisions(let query) = request {
            guard machine.isRevisionStored(from: query.from, cursor: query.cursor) else {
                return try readRevisions(query, machine)
            }
            if query.wantsPrevious { machine.wantsPrevious = true }
            waitingScans.append(request)
        } else {
            waitingLeases.append(request)
        }
        return nil
    }

    /// Detaches the scans for which there is room now. The results of all applied entries have been posted, so the
    /// event loop never gets a result that is ahead of it.
    func endStep(_ machine: StateMachine) throws(StorageError) {
        if !waitingLeases.isEmpty, !isListingLease.exchange(true, ordering: .sequentiallyConsistent) {
            waitingScans.append(waitingLeases.removeFirst())
        }
        while runningScans.load(ordering: .sequentiallyConsistent) < Self.maxRunningScans, !waitingScans.isEmpty {
            try start(waitingScans.removeFirst(), machine)
        }
    }

    private func start(_ request: CatchUpRequest, _ machine: StateMachine) throws(StorageError) {
        switch request {
        case .revisions(let query):
            let catchUp = machine.detachCatchUp(
                from: query.from, cursor: query.cursor, in: query.ranges, wantsPrevious: query.wantsPrevious,
                maxChanges: Self.maxQueryEvents,
                maxBytes: Self.maxQueryBytes, pieceLimit: Self.revisionPieceLimit, compacted: query.compacted)
            let buffered = try bufferedRest(of: query, machine)
            startScan { (file) throws(StorageError) in
                let found = try catchUp.run(on: file)
                if let buffered, found.rest == nil, found.next == buffered.from {
                    return .changes(query, found.events + buffered.events, next: buffered.next, rest: nil)
                }
                return .changes(query, found.events, next: found.next, rest: found.rest)
            }
        case .leaseKeys(let query, let limit):
            startScan { [self] (file) throws(StorageError) in
                defer {
                    isListingLease.store(false, ordering: .sequentiallyConsistent)
                    wakeApplyThread()
                }
                try file.endRead()
                pools.mailbox.waitForRoom()
                var remaining = limit
                let keys = try file.flushedKeys(ofLease: query.lease, remaining: &remaining)
                return remaining.isExhausted ? .tooManyLeaseKeys(query) : .leaseKeys(query, keys)
            }
        }
    }

    private func startScan(_ body: @escaping @Sendable (RevisionReader) throws(StorageError) -> LoopMessage) {
        runningScans.add(1, ordering: .sequentiallyConsistent)
        let job = ReadPool.Job { [self] (file) throws(StorageError) in
            defer {
                // Others may be waiting for this place.
                if runningScans.subtract(1, ordering: .sequentiallyConsistent).oldValue == Self.maxRunningScans {
                    wakeApplyThread()
                }
            }
            Failpoint.hit("tree.read.scan")
            return .message(try body(file))
        }
        _ = pools.scans.submit(job, from: [])
    }

    /// The unflushed end of a short catch-up, which etcd would send in one response with its start.
    private func bufferedRest(of query: CatchUpQuery, _ machine: StateMachine) throws(StorageError) -> (
        from: Int64, events: [MVCCEvent], next: Int64
    )? {
        let stored = machine.storedRevision
        let current = machine.revisions.current
        guard query.cursor == nil, stored < current, current - query.from < Self.shortCatchUpRevisions else {
            return nil
        }
        var rest = query
        rest.from = stored + 1
        guard case .changes(_, let events, let next, nil) = try readRevisions(rest, machine) else { return nil }
        return (rest.from, events, next)
    }

    /// The remaining revisions are in the write buffers, and the result is ordered with the applied entries.
    private func readRevisions(_ query: CatchUpQuery, _ machine: StateMachine) throws(StorageError) -> LoopMessage {
        let found = try machine.catchUp(
            from: query.from, cursor: query.cursor, in: query.ranges, wantsPrevious: query.wantsPrevious,
            maxChanges: Self.maxQueryEvents,
            maxBytes: Self.maxQueryBytes, pieceLimit: Self.revisionPieceLimit, compacted: query.compacted,
            isRetained: pools.pins.isAvailable)
        return .changes(query, found.events, next: found.next, rest: found.rest)
    }
}
