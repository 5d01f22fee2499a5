import MVCC
import ReplicaCore
import StateStore
import StorageFiles
import Workers

import struct NIOConcurrencyHelpers.NIOLockedValueBox

/// The threads that run the steps of v3 reads. Single keys have their own pool, so that they never wait behind ranges.
/// See docs/architecture/reads.md.
final class ReadPools: Sendable {
    let points: ReadPool
    let scans: ReadPool
    let pins: RevisionPins
    let mailbox: LoopMailbox
    private let counts = NIOLockedValueBox(BucketCounts())
    private let wakeApplyThread: @Sendable () -> Void

    /// The pools are suspended at first.
    init(_ environment: ReadPool.Environment, wakeApplyThread: @escaping @Sendable () -> Void) {
        points = ReadPool(name: "read", maxThreads: 24, environment)
        // Lists can keep every core busy, and writes must not wait for them.
        scans = ReadPool(name: "range", maxThreads: 4, hasLowPriority: true, environment)
        pins = environment.pins
        mailbox = environment.mailbox
        self.wakeApplyThread = wakeApplyThread
    }

    /// Whether the pool for single keys takes the read. It cannot be withdrawn there, so it must be small.
    static func isPointRead(_ operation: Operation) -> Bool {
        func isShortKey(_ range: KeyRange) -> Bool { range.end == .single && range.start.count <= maxPointBytes }
        func isGet(_ operation: Operation) -> Bool {
            if case .range(let get) = operation { isShortKey(get.range) } else { false }
        }
        guard case .txn(let txn) = operation else { return isGet(operation) }
        guard txn.compares.count + txn.success.count + txn.failure.count <= maxPointKeys else { return false }
        for compare in txn.compares {
            if case .value(let value) = compare.subject, value.count > maxPointBytes { return false }
        }
        return txn.compares.allSatisfy { isShortKey($0.range) } && txn.success.allSatisfy(isGet)
            && txn.failure.allSatisfy(isGet)
    }

    private static let maxPointBytes = 1024
    private static let maxPointKeys = 8
    /// Enough for the largest transaction of small keys, or for a value of about 200 KB.
    private static let maxPagesOnLoop: Int32 = 64

    /// The job that runs the next step of a cursor that has begun, and posts its page to a connection loop.
    func makeStep(of cursor: ReadCursor, number: UInt64, isScan: Bool, replies: LoopQueue<ReplyBatch>) -> ReadPool.Job {
        ReadPool.Job { [self] (file) throws(StorageError) in
            if isScan { Failpoint.hit("tree.read.scan") }
            let revision = cursor.revisions?.current ?? 0
            return .page(number: number, finish(try file.step(cursor), at: revision), to: replies)
        }
    }

    /// Runs the first step of a point read on the calling loop. Returns nil if it needs a thread of the pool.
    func stepWithoutWaiting(_ cursor: ReadCursor, on file: RevisionReader) -> MVCCResult<ReadPage>? {
        let revision: Int64 = cursor.revisions?.current ?? 0
        return file.stepWithoutWaiting(cursor, maxPages: Self.maxPagesOnLoop).map { finish($0, at: revision) }
    }

    private func finish(_ step: RevisionReader.Step, at revision: Int64) -> MVCCResult<ReadPage> {
        // Before the page is posted, so that a deletion which follows the count finds it.
        if !step.counts.isEmpty { counts.withLockedValue { $0.append(step.counts) } }
        if step.counts.hasFullBucket { wakeApplyThread() }
        return MVCCResult(step.page, revision: revision)
    }

    // MARK: For the apply thread

    /// Closes all connections. A read is valid in any later state, so it may run after `resume` even if a snapshot has
    /// replaced the file.
    func suspend() {
        for pool in [points, scans] { pool.suspend() }
        counts.withLockedValue { $0 = BucketCounts() }
    }

    func resume(_ machine: StateMachine) throws(StorageError) {
        for pool in [points, scans] { try pool.resume(machine.publishedBuffers) }
    }

    /// Passes on what reads have counted, and reads ahead for the Bloom filter.
    func beginTurn(_ machine: StateMachine) {
        machine.learn(counts.withLockedValue { exchange(&$0, with: BucketCounts()) })
        guard let (key, count) = machine.takeFilterReadAhead(), points.roomForHints > 0 else { return }
        let job = ReadPool.Job { (file) throws(StorageError) in
            try file.prefetch(count, keysOf: KeyRange(key, .open))
            return nil
        }
        points.submit([job])
    }
}
