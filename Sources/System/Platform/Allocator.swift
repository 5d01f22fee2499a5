import Glibc
import Synchronization

/// Tuning of glibc's allocator. The functions are looked up with `dlsym`, because Swift does not import them and other
/// C libraries lack them.
package enum Allocator {
    /// Makes the allocator return freed blocks of 4 MiB or more to the system immediately.
    ///
    /// By default glibc raises this threshold to the size of the largest block ever freed, up to 32 MiB. Large values
    /// freed by many threads then stay in the process. With a lower threshold, each page of a list would be built in
    /// newly mapped memory, which costs a fifth of its CPU time.
    package static func returnLargeBlocks() {
        _ = mallopt?(mmapThreshold, 4 << 20)
        _ = mallopt?(trimThreshold, usualSpareBytes)
    }

    /// Lets each arena keep 8 MiB free at its end for a second, so that the next page of a list, or the next chunk of
    /// a transfer, reuses the memory of the last one and causes no page faults.
    ///
    /// Otherwise it keeps little. `malloc_trim` does not return that part, and there are eight arenas for each core,
    /// which short-lived threads would fill one by one.
    package static func keepSparePages() {
        sparePagesDeadline.withLock { deadline in
            if deadline == nil { _ = mallopt?(trimThreshold, 8 << 20) }
            deadline = .now + .seconds(1)
        }
    }

    /// Ends `keepSparePages` and returns free pages, each when it is due. Call it at least once a second, also under
    /// load.
    ///
    /// Short-lived threads take the arenas in turn, so over hours each grows to the size of the largest job. Later
    /// allocations spread over those free pages, and a member that is never idle would keep them all.
    package static func maintain() {
        let now = ContinuousClock.now
        sparePagesDeadline.withLock { deadline in
            guard let due = deadline, now > due else { return }
            // Each arena shrinks when it next frees a large block.
            _ = mallopt?(trimThreshold, usualSpareBytes)
            deadline = nil
        }
        if now > nextTrim.withLock({ $0 }) { returnFreePages() }
    }

    /// Returns the free pages between allocated blocks; by itself glibc trims only the end of each arena. This blocks
    /// other allocations: usually for a millisecond, but for tens of them if a large heap has thousands of holes.
    package static func returnFreePages() {
        let start = ContinuousClock.now
        _ = trim?(0)
        // `maintain` repeats it after five seconds, and spends at most a thousandth of the time on it.
        nextTrim.withLock { $0 = start + max(.seconds(5), (.now - start) * 1000) }
    }

    private static let sparePagesDeadline = Mutex<ContinuousClock.Instant?>(nil)
    private static let nextTrim = Mutex(ContinuousClock.now)
    private static let usualSpareBytes: CInt = 256 << 10

    // int mallopt(int param, int value), with M_TRIM_THRESHOLD and M_MMAP_THRESHOLD (man 3 mallopt).
    private static let trimThreshold: CInt = -1
    private static let mmapThreshold: CInt = -3
    private static let mallopt = dlsym(nil, "mallopt").map {
        unsafeBitCast($0, to: (@convention(c) @Sendable (CInt, CInt) -> CInt).self)
    }

    // int malloc_trim(size_t pad) (man 3 malloc_trim).
    private static let trim = dlsym(nil, "malloc_trim").map {
        unsafeBitCast($0, to: (@convention(c) @Sendable (Int) -> CInt).self)
    }
}
