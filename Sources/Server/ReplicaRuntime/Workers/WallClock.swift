import Codec
import Glibc

/// The clocks of the operating system, in nanoseconds.
package enum WallClock {
    /// From an arbitrary origin.
    package static var monotonic: MonotonicTime { MonotonicTime(read(CLOCK_MONOTONIC)) }
    /// Like `monotonic`, but it also counts while the host is suspended, so the two must not be compared.
    package static var bootTime: Int64 { read(CLOCK_BOOTTIME) }
    /// Since 1970 UTC. It jumps when the date is set.
    package static var systemTime: Int64 { read(CLOCK_REALTIME) }
    package static var threadCPUTime: Int64 { read(CLOCK_THREAD_CPUTIME_ID) }

    private static func read(_ clock: clockid_t) -> Int64 {
        var time = timespec()
        clock_gettime(clock, &time)
        return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
    }
}
