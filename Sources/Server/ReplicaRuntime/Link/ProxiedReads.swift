import MVCC
import ReplicaCore
import Workers

/// Connects the `V3Reads` of one connection loop to its view and to the read pools. Confined to that loop.
final class ProxiedReads: V3ReadHost {
    private struct Point {
        let cursor: ReadCursor
        let number: UInt64
        let isFirst: Bool
    }

    private(set) lazy var pending = V3Reads(host: self, timers: timers)
    private unowned let proxy: ReplicaProxy
    private let timers: LoopTimers
    private let pools: ReadPools?
    private let replies: LoopQueue<ReplyBatch>
    /// The single keys of this tick, which share one parked reader, or one wake-up of a thread.
    private var points: [Point] = []
    private var isWatchingPoints = false
    /// The tickets of the steps in the pool of scans, by their number.
    private var tickets: [UInt64: UInt64] = [:]

    private static let blockedNanoseconds: Int64 = 10_000_000
    /// Keeps the loop's turn short, and lets the pool start during a long tick.
    private static let maxBatchedPoints = 64
    private static let maxBytesOnLoop: Int = 256 << 10
    /// Further single keys wait with the scans, where clients take turns and a read can be withdrawn.
    private static let maxQueuedPoints = 1024

    init(_ proxy: ReplicaProxy) {
        self.proxy = proxy
        timers = LoopTimers(proxy.link.loop)
        pools = proxy.link.threads?.readPools
        replies = proxy.link.replies
    }

    var readView: ReadView { proxy.view.reads }

    func waitForReadIndex(completion: @escaping (Unavailable?) -> Void) -> RequestToken {
        proxy.waitForReadIndex(completion: completion)
    }

    func withdraw(_ token: RequestToken) { proxy.withdraw(token) }

    func startStep(of cursor: ReadCursor, number: UInt64, isFirst: Bool) {
        guard let pools else { preconditionFailure("a connection loop is linked before the replica has started") }
        let isScan =
            !ReadPools.isPointRead(cursor.operation) || pools.points.count + points.count >= Self.maxQueuedPoints
        // A single key is not worth a pin: if a compaction overtakes it, it starts again and loses nothing.
        if isFirst, isScan { cursor.pin = RevisionPins.Pin(cursor.oldestRevision, in: pools.pins) }
        guard !isScan else {
            let job = pools.makeStep(of: cursor, number: number, isScan: true, replies: replies)
            tickets[number] = pools.scans.submit(job, from: cursor.client)
            return
        }
        if points.isEmpty { timers.execute(readPoints) }
        if points.count == Self.maxBatchedPoints {
            submit(points[...])
            points.removeAll(keepingCapacity: true)
        }
        points.append(Point(cursor: cursor, number: number, isFirst: isFirst))
    }

    /// Reads on this loop what needs no wait, and leaves the rest to the pool.
    private func readPoints() {
        guard let pools else { return }
        var results: [MVCCResult<ReadPage>] = []
        pools.points.parked.borrow { reader in
            var bytes: Int = 0
            results.reserveCapacity(points.count)
            for point in points {
                guard point.isFirst, bytes < Self.maxBytesOnLoop,
                    let result = pools.stepWithoutWaiting(point.cursor, on: reader)
                else { break }
                if case .done(let page, _) = result { bytes += page.bytes }
                results.append(result)
            }
        }
        // A handler may start further reads.
        var batch: [Point] = exchange(&points, with: [])
        submit(batch[results.count...])
        proxy.withLatestView { for (point, result) in zip(batch, results) { pending.complete(point.number, result) } }
        batch.removeAll(keepingCapacity: true)
        if points.isEmpty { points = batch }
    }

    private func submit(_ points: ArraySlice<Point>) {
        guard let pools, !points.isEmpty else { return }
        pools.points.submit(
            points.map { pools.makeStep(of: $0.cursor, number: $0.number, isScan: false, replies: replies) })
        watchPoints()
    }

    /// The pool leaves several keys to one thread. If that blocks on the first, the others get threads of their own
    /// after a while.
    private func watchPoints() {
        guard !exchange(&isWatchingPoints, with: true) else { return }
        _ = timers.schedule(after: Self.blockedNanoseconds) { [self] in
            isWatchingPoints = false
            if pools?.points.relieveBlockedThreads() == true { watchPoints() }
        }
    }

    func withdrawStep(_ number: UInt64) {
        if let ticket = tickets.removeValue(forKey: number) { pools?.scans.withdraw(ticket) }
    }

    func complete(_ number: UInt64, _ result: MVCCResult<ReadPage>) {
        if !tickets.isEmpty { tickets[number] = nil }
        pending.complete(number, result)
    }
}
