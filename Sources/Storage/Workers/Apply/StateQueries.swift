import Auth
import Codec
import History
import MVCC
import Raft
import ReplicaCore
import StateStore
import StorageFiles
import V2Store

/// A request that reads the applied state, or needs it in the file. `StateQueue` has the result of each.
package enum StateQuery: Sendable {
    case read(V2Listing)
    case watch(V2WatchScan)
    /// Continues a watch after `V2ScanWorker` has scanned the history in the file.
    case resumeWatch(V2WatchScan)
    case unwatch(TreePath)
    case readRevisions([CatchUpRequest])
    /// No watcher needs previous values any more.
    case stopLoadingPrevious
    case leaseKeys(LeaseKeyQuery)
    /// Asks for the digests that members compare.
    case digests
    /// Flushes all applied changes and reports completion.
    case flush
    /// Flushes all applied changes, reclaims free space and calls the closure.
    case vacuum(awaitsCompaction: Bool, @Sendable () -> Void)
    /// Calls the closure with the applied position once that is flushed; with nil if the flush stalls or the wait is
    /// cancelled.
    case awaitFlush(CancellationToken, @Sendable (HistoryPosition?) -> Void)
}

/// Answers queries on the apply thread. Those that are too large for it wait for a flush, and then go to
/// `DetachedReads`.
final class StateQueries {
    private enum FlushWaiter {
        case flush
        case vacuum(compacted: Int64, @Sendable () -> Void)
        case listing(V2Listing)
        case leaseKeys(LeaseKeyQuery)
        case query(HistoryPosition, CancellationToken, @Sendable (HistoryPosition?) -> Void)
    }

    /// A snapshot replaces these two.
    var stateMachine: StateMachine
    var reader: StateReader
    private let flushWorker: FlushWorker
    private let detached: any DetachedReads
    private let outbox: ApplyOutbox
    private let host: any WorkerHost
    /// Work that waits until the state database is flushed up to an index, in order.
    private var flushWaiters: [(upTo: Index, what: FlushWaiter)] = []

    private struct ListingKey: Hashable {
        let path: TreePath
        let isRecursive: Bool
    }

    /// Listings that exceeded the budget, and until when not to try them on this thread: a failed attempt uses up the
    /// whole budget.
    private var tooLarge: [ListingKey: MonotonicTime] = [:]
    private static let maxTooLargeEntries = 256
    private static let tooLargeNanoseconds: Int64 = 10_000_000_000

    /// Takes a few milliseconds. Larger listings go to `V2ScanWorker`.
    private static let listingBudget = ListingBudget(nodes: 4096, bytes: 1 << 20)
    /// The keys of a larger lease are listed by the read pool, after a flush.
    private static let leaseKeyLimit = RangeLimit(keys: 4096, bytes: 4 << 20)
    /// The most history events scanned here for a watch. Longer scans go to `V2ScanWorker`.
    private static let maxLookupEvents = 2048

    init(
        _ stateMachine: StateMachine, _ reader: StateReader, flushWorker: FlushWorker, detached: any DetachedReads,
        outbox: ApplyOutbox, host: any WorkerHost
    ) {
        self.stateMachine = stateMachine
        self.reader = reader
        self.flushWorker = flushWorker
        self.detached = detached
        self.outbox = outbox
        self.host = host
    }

    var hasWaiters: Bool { !flushWaiters.isEmpty }

    /// Queries cause no more flushes than a light load does, however many of them arrive.
    func awaitsFlush(lastFlushAt: MonotonicTime) -> Bool {
        flushWaiters.contains { index, waiter in
            guard index > stateMachine.flushed.index else { return false }
            switch waiter {
            case .flush, .vacuum, .listing: return true
            case .query, .leaseKeys: return (host.monotonic - lastFlushAt) / 1_000_000 >= FlushPolicy.ageMilliseconds
            }
        }
    }

    func handle(_ query: StateQuery) throws(StorageError) {
        switch query {
        case .read(let listing) where listing.cancellation.isCancelled:
            outbox.append(.read(number: listing.number, ReadResult(.unavailable(.stopped), index: 0)))
        case .read(let listing): try read(listing)
        case .watch(let scan):
            stateMachine.watched.add(scan.path)
            try lookUpEvents(scan)
        case .resumeWatch(let scan): try lookUpEvents(scan)
        case .unwatch(let path): stateMachine.watched.remove(path)
        case .readRevisions(let requests):
            for request in requests {
                if let message = try detached.handle(request, stateMachine) { append(message) }
            }
        case .stopLoadingPrevious: stateMachine.wantsPrevious = false
        case .leaseKeys(let query): try read(query)
        case .digests: outbox.append(.digests(stateMachine.digests()))
        case .flush: flushWaiters.append((stateMachine.applied.index, .flush))
        case .vacuum(let awaitsCompaction, let done):
            let compacted = awaitsCompaction ? stateMachine.revisions.compacted : 0
            flushWaiters.append((stateMachine.applied.index, .vacuum(compacted: compacted, done)))
        case .awaitFlush(let cancellation, let done):
            flushWaiters.append(
                (stateMachine.applied.index, .query(StateMark(stateMachine.state).position, cancellation, done)))
        }
    }

    private func read(_ listing: V2Listing) throws(StorageError) {
        guard !listing.isWithoutFile, !flushWorker.isStalled else { return try readWithoutFile(listing) }
        let key = ListingKey(path: listing.path, isRecursive: listing.isRecursive)
        if let until = tooLarge[key] {
            if host.monotonic < until { return flushWaiters.append((stateMachine.applied.index, .listing(listing))) }
            tooLarge[key] = nil
        }
        if try read(listing, within: Self.listingBudget) { return }
        if tooLarge.count >= Self.maxTooLargeEntries { tooLarge = [:] }
        tooLarge[key] = host.monotonic + Self.tooLargeNanoseconds
        flushWaiters.append((stateMachine.applied.index, .listing(listing)))
    }

    /// Builds a large listing in memory, because reads must work on a full disk.
    private func readWithoutFile(_ listing: V2Listing) throws(StorageError) {
        if try read(listing, within: ListingBudget(nodes: responseLimit.keys, bytes: responseLimit.bytes)) { return }
        let reason = Unavailable.exceedsBudget("until the disk can be written, there are too many keys to list")
        outbox.append(.read(number: listing.number, ReadResult(.unavailable(reason), index: stateMachine.tree.index)))
    }

    /// Returns false if the listing exceeds the budget.
    private func read(
        _ listing: V2Listing, within budget: ListingBudget
    ) throws(StorageError) -> Bool {
        try reader.beginRead()
        var budget = budget
        switch try stateMachine.tree.get(listing.path, recursive: listing.isRecursive, within: &budget) {
        case .success(let result):
            outbox.append(
                .read(number: listing.number, ReadResult(.found(result), index: stateMachine.tree.index)),
                bytes: result.bytes)
        case .failure(let error):
            outbox.append(.read(number: listing.number, ReadResult(.rejected(error), index: stateMachine.tree.index)))
        case nil: return false
        }
        return true
    }

    /// A list that is read in one piece has the same limit as the result of a write.
    private var responseLimit: RangeLimit {
        RangeLimit(keys: stateMachine.maxResponseBytes / KeyValue(key: []).bytes, bytes: stateMachine.maxResponseBytes)
    }

    private func read(_ query: LeaseKeyQuery) throws(StorageError) {
        try reader.beginRead()
        guard let keys = try stateMachine.keys(for: query, below: Self.leaseKeyLimit) else {
            return flushWaiters.append((stateMachine.applied.index, .leaseKeys(query)))
        }
        append(.leaseKeys(query, keys))
    }

    private func append(_ result: LoopMessage) { outbox.append(result, bytes: result.resultBytes) }

    private func lookUpEvents(_ scan: V2WatchScan) throws(StorageError) {
        try reader.beginRead()
        let found =
            scan.since == 0
            ? .nothing
            : try stateMachine.searchEvents(
                of: scan.path, recursive: scan.isRecursive, since: scan.since, maxEvents: Self.maxLookupEvents)
        if let found {
            append(.watch(scan.token, scan.path, found, index: stateMachine.tree.index))
        } else {
            detached.submit(scan)
        }
    }

    /// Resumes the work whose flush has completed.
    func resumeFlushWaiters() throws(StorageError) {
        var rest: [(upTo: Index, what: FlushWaiter)] = []
        for (index, waiter) in flushWaiters {
            switch waiter {
            case .flush where index <= stateMachine.flushed.index: outbox.append(.flushed)
            case .vacuum(_, let done) where flushWorker.isStalled: done()
            case .vacuum(let compacted, let done) where index <= stateMachine.flushed.index:
                flushWorker.vacuum(after: compacted, done: done)
            case .listing(let listing) where index <= stateMachine.flushed.index || listing.cancellation.isCancelled:
                detached.submit(listing)
            case .listing(let listing) where flushWorker.isStalled:
                try readWithoutFile(listing)
                try reader.endRead()
            case .leaseKeys(let query) where index <= stateMachine.flushed.index:
                try handle(.readRevisions([.leaseKeys(query, below: responseLimit)]))
            case .leaseKeys(let query) where flushWorker.isStalled:
                let keys = try stateMachine.keys(for: query, below: responseLimit)
                append(keys == nil ? .tooManyLeaseKeys(query) : .leaseKeys(query, keys))
            case .query(let position, _, let done) where index <= stateMachine.flushed.index: done(position)
            case .query(_, let cancellation, let done) where flushWorker.isStalled || cancellation.isCancelled:
                done(nil)
            case .flush, .vacuum, .listing, .leaseKeys, .query: rest.append((index, waiter))
            }
        }
        flushWaiters = rest
    }

}
