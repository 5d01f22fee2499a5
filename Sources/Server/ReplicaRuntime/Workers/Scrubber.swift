import Background
import Codec
import Glibc
import Platform
import Repair
import StateStore
import StateTransfer
import StorageFiles
import Synchronization
import Workers

/// The background scrub: finds corruption in `tree.db` and `log.db` that no request reads.
///
/// It runs `StateCheck` on a thread of its own: periodically at a low pace, and at full speed when the member is under
/// suspicion.
package final class Scrubber: Sendable {
    package struct Metrics: Sendable {
        package var passes: UInt64 = 0
        package var bytes: UInt64 = 0
        /// The end of the last complete pass, in seconds since 1970 UTC; 0 before the first.
        package var lastPassTime: UInt64 = 0
        /// Whether the last pass has found a corrupt log entry.
        package var isLogCorrupt = false
        /// `Leftovers.text` of the last check.
        package var leftovers: String?
    }

    private let directory: String
    private let interval: Int64
    private let report: @Sendable (String) -> Void
    private let counters = Mutex(Metrics())
    /// The `onSound` of each requested check.
    private let inbox = Inbox<@Sendable () -> Void>()
    private let isStopping = Atomic(false)
    private let running = Mutex(CancellationToken())
    private let thread = Mutex<WorkerThread?>(nil)

    /// The delay of the first pass, and of another attempt after a pass that could not finish.
    private static let delayNanoseconds: Int64 = 2_000_000_000
    /// A periodic pass sleeps this many times as long as it works.
    private static let sleepFactor: Int64 = 9
    /// The pause after a pass is at least this multiple of its duration, so that a large store is not read
    /// continuously.
    private static let pauseFactor: Int64 = 20
    /// A file up to this size is read in one short transaction, which spares it the checkpoint of a freeze.
    private static let maxUnfrozenBytes = 8 << 20

    /// - Parameters:
    ///   - interval: The minimum pause between passes, in nanoseconds; 0 leaves only the requested checks.
    ///   - report: Gets each finding that does not stop the member, once for as long as it lasts.
    package init(_ directory: DataDirectory, interval: Int64, report: @escaping @Sendable (String) -> Void) {
        self.directory = directory.path
        self.interval = min(interval, .max / 4)
        self.report = report
    }

    package var metrics: Metrics { counters.withLock { $0 } }

    /// - Parameter fail: Receives the corruption of `tree.db`.
    func start(_ flushWorker: FlushWorker, fileLock: StateFileLock, fail: @escaping @Sendable (StorageError) -> Never) {
        let started = WorkerThread(name: "scrub") { [self] in
            WorkerThread.lowerPriority()
            do throws(StorageError) { try run(flushWorker, fileLock) } catch { fail(error) }
        }
        thread.withLock { $0 = started }
    }

    /// Starts a new check, and calls `onSound` on the scrub's thread once that has passed.
    func requestCheck(onSound: @escaping @Sendable () -> Void) {
        interrupt()
        inbox.submit(onSound)
    }

    /// Abandons the current pass, which is repeated later.
    func interrupt() { running.withLock { $0 }.cancel() }

    func stop() {
        isStopping.store(true, ordering: .sequentiallyConsistent)
        interrupt()
        inbox.wake()
        thread.withLock { $0.take() }?.join()
    }

    private func run(_ flushWorker: FlushWorker, _ fileLock: StateFileLock) throws(StorageError) {
        let logFiles = FilePresence(database: DataDirectory(path: directory).log)
        var requests = [@Sendable () -> Void]()
        var pause = Self.delayNanoseconds
        while true {
            requests += inbox.takeAll(
                timeoutMilliseconds: interval > 0 || !requests.isEmpty ? Int(pause / 1_000_000) : nil)
            let start = WallClock.monotonic
            let cancellation = CancellationToken()
            running.withLock { $0 = cancellation }
            if isStopping.load(ordering: .sequentiallyConsistent) { return }
            pause = Self.delayNanoseconds
            guard try checkState(flushWorker, fileLock, isRequested: !requests.isEmpty, cancellation) else {
                if requests.isEmpty { pause = max(pause, WallClock.monotonic - start) }
                continue
            }
            for onSound in requests { onSound() }
            requests = []
            guard checkLog(logFiles, cancellation) else { continue }
            pause = max(interval, (WallClock.monotonic - start) * Self.pauseFactor)
            counters.withLock {
                $0.passes += 1
                $0.lastPassTime = UInt64(clamping: WallClock.systemTime / 1_000_000_000)
            }
        }
    }

    /// - Returns: False if the check could not finish, for example for lack of descriptors.
    /// - Throws: Corruption.
    private func checkState(
        _ flushWorker: FlushWorker, _ fileLock: StateFileLock, isRequested: Bool, _ cancellation: CancellationToken
    ) throws(StorageError) -> Bool {
        let path = DataDirectory(path: directory).stateDatabase
        guard let fileBytes = FileOperations.size(path) else { return false }
        let bytes = max(fileBytes, flushWorker.bytes.total)
        let isLarge = bytes > Self.maxUnfrozenBytes
        let leftovers = Leftovers()
        do throws(StorageError) {
            if isLarge, let frozen = StateFreezer(flushWorker: flushWorker, archiveWorker: nil).freeze(cancellation) {
                if !isRequested { Self.pace(cancellation, yieldingTo: flushWorker.vacuumWaiters) }
                try StateCheck.run(frozen, cancellation, tolerating: leftovers)
            } else {
                // A long transaction makes the WAL grow, which only a suspicion justifies.
                guard !isLarge || isRequested else { return false }
                try fileLock.withLock { () throws(StorageError) in
                    // Opening a database whose WAL was removed would create another.
                    try flushWorker.files.require()
                    try StateCheck.run(path, tolerating: leftovers) { cancellation.isCancelled }
                }
            }
        } catch {
            guard error.isCorruption, !cancellation.isCancelled, flushWorker.files.isIntact else { return false }
            throw error
        }
        leftovers.record(for: path)
        let text = leftovers.text
        if let text, metrics.leftovers == nil { report(text) }
        counters.withLock {
            $0.bytes = $0.bytes + UInt64(bytes)
            $0.leftovers = text
        }
        return true
    }

    /// A frozen file cannot shrink, so the pass ends when an operator asks for that.
    private static func pace(_ cancellation: CancellationToken, yieldingTo waiters: VacuumWaiters) {
        let resumed = Atomic(WallClock.monotonic.nanoseconds)
        cancellation.throttle { [weak cancellation] in
            if !waiters.isEmpty { cancellation?.cancel() }
            sleep(afterWorkSince: MonotonicTime(resumed.load(ordering: .relaxed)))
            resumed.store(WallClock.monotonic.nanoseconds, ordering: .relaxed)
        }
    }

    private static func sleep(afterWorkSince start: MonotonicTime) {
        usleep(UInt32(clamping: min((WallClock.monotonic - start) * sleepFactor / 1000, 100_000)))
    }

    /// Returns false if the pass could not finish.
    private func checkLog(_ files: FilePresence, _ cancellation: CancellationToken) -> Bool {
        var scrub = LogScrub(DataDirectory(path: directory).log)
        while !cancellation.isCancelled, files.isIntact {
            let start = WallClock.monotonic
            do throws(StorageError) {
                let isComplete = try scrub.step { bytes in
                    counters.withLock { $0.bytes += UInt64(bytes) }
                    return WallClock.monotonic - start < 10_000_000
                }
                if isComplete {
                    counters.withLock { $0.isLogCorrupt = false }
                    return true
                }
            } catch {
                guard error.isCorruption else { return false }
                if !metrics.isLogCorrupt {
                    report("\(error); this member stops only if it has yet to apply that entry. Check its disk")
                }
                counters.withLock { $0.isLogCorrupt = true }
                return true
            }
            Self.sleep(afterWorkSince: start)
        }
        return false
    }
}
