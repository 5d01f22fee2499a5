import Glibc

/// Tuning of glibc's allocator. The functions are looked up with `dlsym`, because Swift does not import them and other C
/// libraries lack them.
package enum Allocator {
    /// Makes the allocator return freed blocks of 128 KiB or more to the system immediately.
    ///
    /// By default glibc raises this threshold to the size of the largest block ever freed, up to 32 MiB. Large values freed by
    /// many threads then stay in the process.
    package static func returnLargeBlocks() {
        guard let symbol = dlsym(nil, "mallopt") else { return }
        // int mallopt(int param, int value); M_MMAP_THRESHOLD is -3 (man 3 mallopt).
        let mallopt = unsafeBitCast(symbol, to: (@convention(c) (CInt, CInt) -> CInt).self)
        _ = mallopt(-3, 128 << 10)
    }

    /// Returns the free pages between allocated blocks; by itself glibc trims only the end of each arena. This blocks other
    /// allocations for about a millisecond, so call it when idle.
    static func returnFreePages() { _ = trim?(0) }

    // int malloc_trim(size_t pad) (man 3 malloc_trim).
    private static let trim = dlsym(nil, "malloc_trim").map {
        unsafeBitCast($0, to: (@convention(c) @Sendable (Int) -> CInt).self)
    }
}
