/// Carries out planned steps as ordinary guarded writes, with the user's own permissions.
///
/// A write whose outcome is unknown is never repeated. Suppose that it restored a key, and that another client has
/// deleted the key since: the guard "absent" would hold again. Only the history can tell, so the error ends the run,
/// and the next run plans again.
protocol RevertWriter {
    /// Returns those of the leases that exist.
    mutating func liveLeases(among leases: Set<Int64>) async throws -> Set<Int64>
    /// Writes the step now or later, and reports each step once its outcome is known.
    mutating func write(_ step: RevertStep, report: (RevertStep) -> Void) async throws
    /// Writes the steps that are still pending.
    mutating func finish(report: (RevertStep) -> Void) async throws
    /// The v3 revisions or v2 indexes of the transactions or single writes that changed keys.
    var revisions: [Int64] { get }
}
