import Auth
import Background
import Glibc
import MVCC
import NIOPosix
import Platform
import ReplicaCore
import StateStore
import StateTransfer
import StorageFiles
import TestSupport
import Testing

@testable import ReplicaRuntime
@testable import Workers

@Suite("The threads of a read pool")
final class ReadPoolTests {
    private let directory: TemporaryDirectory
    private let store: StateWriter
    private let pool: ReadPool
    private let buffers: PublishedBuffers
    private let mailbox: LoopMailbox
    private let threadsAllowed = Shared(Int.max)
    private let started = Shared(0)
    private let blocksNewThreads = Shared(false)
    private let isReleased = Shared(false)

    init() throws {
        directory = try TemporaryDirectory()
        let data = DataDirectory(path: directory.file("data"))
        _ = try data.openForServing()
        store = try StateWriter(data.stateDatabase, maxV2Events: 10)
        // Results count as queued while their receipts exist.
        let receipts = Shared<[LoopMailbox.Receipt]>([])
        mailbox = try LoopMailbox(
            loop: MultiThreadedEventLoopGroup.singleton.next(), deliver: { _ in },
            forward: { receipt in receipts.change { $0.append(receipt) } })
        var environment = ReadPool.Environment(path: data.stateDatabase, pins: RevisionPins(), mailbox: mailbox) {
            fatalError("\($0)")
        }
        environment.startThread = { [threadsAllowed, blocksNewThreads, isReleased] name, run in
            threadsAllowed.change { $0 -= 1 }
            guard threadsAllowed.value >= 0 else { return false }
            return WorkerThread.startDetached(name: name) {
                while blocksNewThreads.value, !isReleased.value { usleep(1000) }
                run()
            }
        }
        buffers = try StateMachine(reader: StateReader(path: data.stateDatabase, as: .reader), maxV2Events: 10)
            .publishedBuffers
        pool = ReadPool(name: "read", maxThreads: 4, environment)
        try pool.resume(buffers)
    }

    deinit {
        isReleased.change { $0 = true }
        pool.suspend()
    }

    private func jobs(_ count: Int, _ body: @escaping @Sendable () -> Void = {}) -> [ReadPool.Job] {
        let job = ReadPool.Job { [started] _ in
            started.change { $0 += 1 }
            body()
            return nil
        }
        return Array(repeating: job, count: count)
    }

    /// Jobs that keep their threads until the test ends.
    private func blockedJobs(_ count: Int) -> [ReadPool.Job] {
        jobs(count) { [isReleased] in while !isReleased.value { usleep(1000) } }
    }

    private func submitAndAwaitStart(_ jobs: [ReadPool.Job]) async throws {
        let expected = started.value + jobs.count
        pool.submit(jobs)
        try await eventually(seconds: 60) { [started] in started.value == expected }
    }

    /// One at a time, so that no thread is left starting, which would take a later job by chance.
    private func runFastJobs() async throws { for _ in 0..<20 { try await submitAndAwaitStart(jobs(1)) } }

    @Test func largeLeasesAreListedOneAtATime() async throws {
        let path = DataDirectory(path: directory.file("data")).stateDatabase
        let machine = try StateMachine(reader: StateReader(path: path, as: .reader), maxV2Events: 10)
        let environment = ReadPool.Environment(path: path, pins: RevisionPins(), mailbox: mailbox) {
            fatalError("\($0)")
        }
        let pools = ReadPools(environment) {}
        let workers = WorkerEnvironment(
            path: path, maxV2Events: 10, fileLock: StateFileLock(), mailbox: mailbox, logEvent: { _ in },
            fail: environment.fail)
        let reads = CatchUpReads(pools, v2Scans: V2ScanWorker(workers)) { [started] in started.change { $0 += 1 } }
        for lease: Int64 in 1...2 {
            _ = try reads.handle(.leaseKeys(LeaseKeyQuery(lease: lease, .all), below: .none), machine)
        }
        for count in 1...2 {
            try reads.endStep(machine)
            try #require(pools.scans.count == 1)
            try pools.scans.resume(buffers)
            try await eventually(seconds: 60) { [started] in started.value == count }
            pools.scans.suspend()
        }
    }

    @Test func firstReadsWaitForTheDiskTogether() async throws { try await submitAndAwaitStart(blockedJobs(4)) }

    @Test func readsBehindASlowOneWaitForTheDiskTogether() async throws {
        try await runFastJobs()
        try await submitAndAwaitStart(jobs(1) { usleep(50_000) } + blockedJobs(4))
    }

    @Test func laterReadsOvertakeABlockedOne() async throws {
        try await runFastJobs()
        try await submitAndAwaitStart(blockedJobs(1))
        // Until a job has lasted a millisecond, its thread counts as available.
        usleep(2000)
        try await runFastJobs()
    }

    @Test func readThatWasLeftToAThreadWhichThenBlocksGetsAnother() async throws {
        try await runFastJobs()
        let pool = pool
        let next = jobs(1)
        let expected = started.value + 2
        let first = jobs(1) { [isReleased] in
            pool.submit(next)
            while !isReleased.value { usleep(1000) }
        }
        pool.submit(first)
        try await eventually(seconds: 60) { [started] in
            pool.wakeThreads()
            return started.value == expected
        }
    }

    @Test func residentThreadRunsAllReadsIfNoOtherCanStart() async throws {
        threadsAllowed.change { $0 = 0 }
        for _ in 1...3 { try await submitAndAwaitStart(jobs(9) { usleep(1000) }) }
    }

    @Test func residentThreadRunsAllReadsWhileOthersCannotOpenTheFile() async throws {
        blocksNewThreads.change { $0 = true }
        try await submitAndAwaitStart(jobs(4))
        try await runFastJobs()
    }

    @Test func resultsOfAFewKilobytesCountAgainstTheMailboxLimit() async throws {
        let keys = LoopMessage.leaseKeys(LeaseKeyQuery(lease: 1, .all), [Array(repeating: 1, count: 5000)])
        pool.submit([ReadPool.Job { _ in .message(keys) }])
        try await eventually(seconds: 60) { [mailbox] in mailbox.queuedBytes >= 5000 }
    }

    @Test func withdrawnJobIsFreedAndNeverRuns() async throws {
        pool.suspend()
        weak var held: Shared<Int>?
        func submitHoldingJob() -> UInt64 {
            let request = Shared(0)
            held = request
            return pool.submit(jobs(1) { request.change { $0 += 1 } }[0], from: [1])
        }
        let ticket = submitHoldingJob()
        #expect(held != nil)
        pool.withdraw(ticket)
        #expect(held == nil && pool.count == 0)
    }

    /// Tries as a busy loop does, until the pool has parked a reader.
    private func borrowReader(_ body: (RevisionReader) -> Void) async throws {
        var isBorrowed = false
        try await eventually(seconds: 60) {
            for _ in 0..<20 where !isBorrowed {
                pool.parked.borrow { reader in
                    isBorrowed = true
                    body(reader)
                }
                if !isBorrowed { pool.submit(jobs(1)) }
                usleep(500)
            }
            return isBorrowed
        }
    }

    @Test func parkedReaderIsTakenBackWhenTheLoopsAreIdle() async throws {
        try await borrowReader { #expect($0.isReading) }
        try await eventually(seconds: 60) {
            try await Task.sleep(for: .milliseconds(50))
            var isParked = false
            pool.parked.borrow { _ in isParked = true }
            return !isParked
        }
    }

    @Test func noReaderStaysParkedDuringACheckpoint() async throws {
        store.onCheckpoint = { [parked = pool.parked] in parked.setRecalled($0) }
        try await borrowReader { _ in }
        _ = WorkerThread.startDetached(name: "loop") { [pool, isReleased] in
            while !isReleased.value {
                pool.parked.borrow { _ in }
                usleep(200)
            }
        }
        try await borrowReader { _ in pool.parked.setRecalled(true) }
        try await eventually(seconds: 60) {
            var isParked = false
            pool.parked.borrow { _ in isParked = true }
            return !isParked
        }
        #expect(!pool.parked.isWanted)
        #expect(try store.checkpoint(.truncate, timeoutMilliseconds: 60_000).isComplete)
        try await borrowReader { #expect($0.isReading) }
    }

    @Test func resultIsNotHeldBackByALaterJobThatBlocks() async throws {
        let replies = try LoopQueue<ReplyBatch>(to: MultiThreadedEventLoopGroup.singleton.next())
        threadsAllowed.change { $0 = 0 }
        let answered = ReadPool.Job { _ in .page(number: 7, .denied, to: replies) }
        try await submitAndAwaitStart(jobs(1))
        pool.submit([answered] + blockedJobs(1))
        try await eventually(seconds: 60) { [started] in started.value == 2 }
        #expect(pool.relieveBlockedThreads())
        #expect(replies.take()?.replies.count == 1)
    }

    @Test func suspensionWaitsForABorrowedReader() async throws {
        let isSuspended = Shared(false)
        try await borrowReader { reader in
            _ = WorkerThread.startDetached(name: "suspend") { [pool] in
                pool.suspend()
                isSuspended.change { $0 = true }
            }
            usleep(50_000)
            #expect(!isSuspended.value && reader.isReading)
        }
        try await eventually(seconds: 60) { isSuspended.value }
        pool.parked.borrow { _ in Issue.record("a closed reader was lent") }
    }

    @Test func onlyAFewShortSingleKeysAreReadWithoutTurns() {
        func get(_ range: KeyRange) -> Operation { .range(RangeRequest(range)) }
        let key = KeyRange([1])
        let long = [UInt8](repeating: 1, count: 2000)
        let points = [get(key), .txn(Txn(compares: [Compare(key, .equal, .value([1]))], success: [get(key)]))]
        let scans = [
            get(KeyRange([1], .open)), get(KeyRange(long)), .txn(Txn(success: Array(repeating: get(key), count: 100))),
            .txn(Txn(compares: [Compare(key, .equal, .value(long))])), .txn(Txn(failure: [.txn(Txn())])),
        ]
        #expect(points.allSatisfy(ReadPools.isPointRead) && !scans.contains(where: ReadPools.isPointRead))
    }

    @Test func noReadIsLostWhenThePoolIsSuspendedWhileThreadsWakeUp() async throws {
        for round in 1...30 {
            pool.submit(jobs(3))
            pool.suspend()
            pool.submit(jobs(1))
            try pool.resume(buffers)
            try await eventually(seconds: 60) { [started] in started.value == 4 * round }
        }
    }
}
