import Glibc

/// Tuning of glibc's allocator. The functions are looked up with `dlsym`, because Swift does not import them and other C
/// libraries lack them.
package enum Allocator {
    /// Makes the allocator return freed blocks of 4 MiB or more to the system immediately.
    ///
    /// By default glibc raises this threshold to the size of the largest block ever freed, up to 32 MiB. Large values freed by
    /// many threads then stay in the process. With a lower threshold, each page of a list would be built in newly mapped memory,
    /// which costs a fifth of its CPU time.
    package static func returnLargeBlocks() {
        guard let symbol = dlsym(nil, "mallopt") else { return }
        // int mallopt(int param, int value); M_TRIM_THRESHOLD is -1 and M_MMAP_THRESHOLD is -3 (man 3 mallopt).
        let mallopt = unsafeBitCast(symbol, to: (@convention(c) (CInt, CInt) -> CInt).self)
        _ = mallopt(-3, 4 << 20)
        // Twice the threshold, as glibc keeps it when it adjusts both.
        _ = mallopt(-1, 8 << 20)
    }

    /// Returns the free pages between allocated blocks; by itself glibc trims only the end of each arena. This blocks other
    /// allocations for about a millisecond, so call it when idle.
    static func returnFreePages() { _ = trim?(0) }

    // int malloc_trim(size_t pad) (man 3 malloc_trim).
    private static let trim = dlsym(nil, "malloc_trim").map {
        unsafeBitCast($0, to: (@convention(c) @Sendable (Int) -> CInt).self)
    }
}
