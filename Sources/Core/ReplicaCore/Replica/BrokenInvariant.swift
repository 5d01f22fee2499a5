/// A bug that `Replica.brokenInvariant` has found. It is an error rather than an assertion, so that the optimized
/// simulator sees it.
struct BrokenInvariant: Error {
    /// The statement that does not hold.
    let invariant: StaticString

    /// The elements of a larger collection are not checked, so that a check takes bounded time.
    static let maxCheckedCount = 16
}

func require(_ holds: Bool, _ invariant: StaticString) throws(BrokenInvariant) {
    if !holds { throw BrokenInvariant(invariant: invariant) }
}
