import Synchronization

/// Shrinks the page caches, key caches and write buffers of this process to fit a small memory budget.
package enum CacheScale {
    private static let eighths = Atomic(8)

    /// Call it before the stores are opened. The full sizes suit a budget of 512 MiB.
    package static func fit(budgetBytes: Int) {
        eighths.store(min(max(budgetBytes / (64 << 20), 1), 8), ordering: .relaxed)
    }
    package static func scale(_ fullSize: Int) -> Int { fullSize * eighths.load(ordering: .relaxed) / 8 }
}
