import Storage
import Synchronization

/// The background scrub: finds corruption in `tree.db` and `log.db` that no request reads.
///
/// The flush thread runs it between its other work, so it never meets a checkpoint, a vacuum or a snapshot swap of `tree.db`.
/// `@unchecked Sendable`: all but `metrics` is confined to that thread.
package final class Scrubber: @unchecked Sendable {
    package struct Metrics: Sendable {
        package var passes: UInt64 = 0
        package var bytes: UInt64 = 0
        /// The end of the last complete pass, in seconds since 1970 UTC; 0 before the first.
        package var lastPassTime: UInt64 = 0
        /// Whether the last pass has found a damaged log entry.
        package var isLogDamaged = false
    }

    private struct Pass {
        let start: Int64
        var state: StateScrub?
        var log: LogScrub
    }

    private let statePath: String
    private let directory: String
    /// Not stored, because the log may be moved between `init` and the start.
    private var logPath: String { DataDirectory(path: directory).log }
    private let interval: Int64
    private let onLogDamage: @Sendable (StorageError) -> Void
    private let counters = Mutex(Metrics())
    private var logFiles = FilePresence([])
    private var pass: Pass?
    /// In monotonic nanoseconds.
    private var nextSlice = Int64.max

    /// A slice ends at either limit. With the gap between slices, they allow 2.5 MiB/s and 2.5 % of the flush thread's time.
    private static let sliceBytes = 1 << 20
    private static let sliceNanoseconds: Int64 = 10_000_000
    private static let gapNanoseconds: Int64 = 400_000_000
    private static let firstDelayNanoseconds: Int64 = 2_000_000_000
    /// The pause after a pass is at least this multiple of its duration, so that a large store is not read continuously.
    private static let pauseFactor: Int64 = 20

    /// - Parameters:
    ///   - interval: The minimum pause between passes, in nanoseconds; 0 turns the scrub off.
    ///   - onLogDamage: Called once for as long as the damage lasts. It does not stop the member, which may never need the entry.
    package init(_ directory: DataDirectory, interval: Int64, onLogDamage: @escaping @Sendable (StorageError) -> Void) {
        (statePath, self.directory, self.onLogDamage) = (directory.stateDatabase, directory.path, onLogDamage)
        self.interval = min(interval, .max / 2)
    }

    /// Callable from any thread.
    package var metrics: Metrics { counters.withLock { $0 } }

    /// Call it once the databases are open, before the flush thread starts.
    func start() {
        logFiles = FilePresence(database: logPath)
        startPassSoon()
    }

    /// Abandons the current pass. Call it when a snapshot has replaced `tree.db`, because its keys have not been read here.
    func startPassSoon() {
        pass = nil
        if interval > 0 { nextSlice = WallClock.monotonic + Self.firstDelayNanoseconds }
    }

    /// Reads one slice if it is due. The files of `tree.db` must be in place.
    ///
    /// - Throws: Corruption of `tree.db`. After other errors, such as a lack of descriptors, the next slice tries again.
    func stepIfDue() throws(StorageError) {
        let start = WallClock.monotonic
        // Opening a database whose WAL was removed would create another.
        guard start >= nextSlice, logFiles.isIntact else { return }
        var pass = pass ?? Pass(start: start, state: StateScrub(statePath), log: LogScrub(logPath))
        var bytes = 0
        let isComplete = try step(&pass) { rowBytes in
            bytes += rowBytes
            return bytes < Self.sliceBytes && WallClock.monotonic - start < Self.sliceNanoseconds
        }
        let now = WallClock.monotonic
        self.pass = isComplete ? nil : pass
        nextSlice = now + max(Self.gapNanoseconds, isComplete ? max(interval, (now - pass.start) * Self.pauseFactor) : 0)
        counters.withLock { counters in
            counters.bytes += UInt64(bytes)
            guard isComplete else { return }
            counters.passes += 1
            counters.lastPassTime = UInt64(clamping: WallClock.systemTime / 1_000_000_000)
        }
    }

    private func step(_ pass: inout Pass, while shouldContinue: (Int) -> Bool) throws(StorageError) -> Bool {
        do throws(StorageError) {
            if try pass.state?.step(while: shouldContinue) == false { return false }
            pass.state = nil
            guard try pass.log.step(while: shouldContinue) else { return false }
            counters.withLock { $0.isLogDamaged = false }
        } catch {
            guard case .corrupted = error else { return false }
            guard pass.state == nil else { throw error }
            if !metrics.isLogDamaged { onLogDamage(error) }
            counters.withLock { $0.isLogDamaged = true }
        }
        return true
    }
}
