/// Carries out planned steps as ordinary guarded writes, with the user's own permissions.
///
/// A write whose outcome is unknown is not simply repeated. Suppose that it restored a key, and that another client has
/// deleted the key since: the guard "absent" would hold again. Where a writer cannot rule that out, the error ends the
/// run, and the next run plans again. A v2 load repeats the write, because its next run would too.
protocol GuardedWriter: AnyObject {
    /// Returns those of the leases that exist.
    func liveLeases(among leases: Set<Int64>) async throws -> Set<Int64>
    /// Writes the step now or later, and reports each step once its outcome is known.
    func write(_ step: WriteStep, report: (WriteStep) -> Void) async throws
    /// Writes the steps that are still pending.
    func finish(report: (WriteStep) -> Void) async throws
    /// The v3 revisions or v2 indexes of the transactions or single writes that changed keys.
    var revisions: [Int64] { get }
    /// Whether a write has had no response, so that `revisions` may lack it.
    var wasInterrupted: Bool { get }
}

extension GuardedWriter {
    /// Writes a planned step, and only reports any other.
    func add(_ step: WriteStep, to report: WriteReport, isExpected: Bool = true) async throws {
        guard step.status == .planned else { return report.add(step, isExpected: isExpected) }
        try await write(step) { report.add($0) }
    }
}
