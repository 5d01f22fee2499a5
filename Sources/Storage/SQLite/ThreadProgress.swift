import CVFS
import Glibc
import Synchronization

/// Lets another thread see whether one that writes to a disk still advances.
///
/// A thread advances if it makes calls through the VFS or uses the CPU. No wait is timed, so every kind counts: a
/// write, a rename, a page fault in the WAL index, or a lock that another blocked thread holds.
package final class ThreadProgress: Sendable {
    private let steps = Atomic<UInt64>(0)
    private let isIdle = Atomic<Bool>(true)
    private let lastSync = Atomic<Int64>(0)
    private let cpuClock = Atomic<clockid_t>(0)
    private let sampled = Mutex<(steps: UInt64, cpuNanoseconds: Int64)>((0, 0))

    /// Between two samples. A blocked call may wake up now and then, which takes less.
    private static let minCPUNanoseconds: Int64 = 5_000_000

    package init() {}

    /// Runs the body of the observed thread.
    package func run(_ body: () -> Void) {
        var clock = clockid_t()
        if pthread_getcpuclockid(pthread_self(), &clock) == 0 { cpuClock.store(clock, ordering: .relaxed) }
        etclite_thread_progress().pointee = etclite_progress(
            report: { context, nanoseconds in
                if let context {
                    Unmanaged<ThreadProgress>.fromOpaque(context).takeUnretainedValue().record(nanoseconds)
                }
            }, context: Unmanaged.passUnretained(self).toOpaque())
        isIdle.store(false, ordering: .relaxed)
        body()
        isIdle.store(true, ordering: .relaxed)
        etclite_thread_progress().pointee = etclite_progress()
    }

    /// Runs a wait that is not for the disk.
    package func whileIdle<Value>(_ wait: () -> Value) -> Value {
        isIdle.store(true, ordering: .relaxed)
        defer {
            record(-1)
            isIdle.store(false, ordering: .releasing)
        }
        return wait()
    }

    /// Records a step of the calling thread that bypasses SQLite.
    package static func recordStep() {
        let progress = etclite_thread_progress().pointee
        progress.report?(progress.context, -1)
    }

    /// Calls `fsync` or `fdatasync` as one step of the calling thread, so that several syncs never count as one long
    /// wait.
    ///
    /// - Returns: False, with `errno` set, if it fails.
    package static func sync(_ descriptor: Int32, isDataOnly: Bool) -> Bool {
        recordStep()
        defer { recordStep() }
        return (isDataOnly ? fdatasync(descriptor) : fsync(descriptor)) == 0
    }

    private func record(_ syncNanoseconds: Int64) {
        steps.wrappingAdd(1, ordering: .relaxed)
        if syncNanoseconds >= 0 { lastSync.store(syncNanoseconds, ordering: .relaxed) }
    }

    package var lastSyncNanoseconds: Int64 { lastSync.load(ordering: .relaxed) }

    /// Returns whether the thread has work, and has not advanced since the previous call.
    package func sampleIsBlocked() -> Bool {
        if isIdle.load(ordering: .acquiring) { return false }
        var time = timespec()
        let clock = cpuClock.load(ordering: .relaxed)
        // Without that clock the time stays zero, and only the steps count.
        if clock != 0 { clock_gettime(clock, &time) }
        let now = (
            steps: steps.load(ordering: .relaxed),
            cpuNanoseconds: Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
        )
        let before = sampled.withLock { exchange(&$0, with: now) }
        return now.steps == before.steps && now.cpuNanoseconds - before.cpuNanoseconds < Self.minCPUNanoseconds
    }
}
