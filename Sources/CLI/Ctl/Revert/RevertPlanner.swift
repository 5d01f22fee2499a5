import History
import MVCC

/// Decides what `revert` does to each changed key, and in which order. Performs no I/O.
///
/// Keys are added in key order, which puts a v2 directory before its descendants. That is the order for creating them. The removal
/// of a directory is held back until its descendants have passed. Memory is therefore bounded by the nesting of the keys.
struct RevertPlanner {
    struct Options: Equatable, Sendable {
        /// Changes after this log index are conflicts. It is `--until`, or later with `--force`.
        var lastOverwritableIndex: UInt64
        var isDeletedOnly = false
        /// Whether a key whose lease or TTL has ended is restored without it, instead of being skipped.
        var restoresExpired = false
    }

    private let options: Options
    /// The v2 directories whose descendants may still follow, outermost first: those to remove, and the expired ones.
    private var openDirectories: [RevertStep] = []

    init(_ options: Options) { self.options = options }

    /// Returns the steps that are due, in order.
    ///
    /// - Parameters:
    ///   - undone: The key's changes after `--to` and up to `--until`.
    ///   - later: The key's last change after `--until`.
    ///   - liveLeases: Includes the key's lease at `--to`, if that still exists.
    ///   - now: Nanoseconds since 1970 UTC.
    mutating func add(_ undone: KeyDifference, later: KeyChange?, liveLeases: Set<Int64>, now: Int64) -> [RevertStep] {
        var due: [RevertStep] = []
        while let directory = openDirectories.last, !KeySelection(subtree: directory.key).range.contains(undone.key) {
            openDirectories.removeLast()
            if directory.status == .planned { due.append(directory) }
        }
        let hasExpired = undone.before.map { isExpired(undone.key, $0, liveLeases, now) } ?? false
        guard let step = makeStep(undone, later: later, hasExpired: hasExpired) else { return due }
        let isDeferred = step.status == .planned && step.removesDirectory
        let isExpiredDirectory = step.status == .expired && step.target?.isDirectory == true && step.current?.isDirectory != true
        if isDeferred || isExpiredDirectory { openDirectories.append(step) }
        return isDeferred ? due : due + [step]
    }

    /// Returns the steps that were held back, after the last key.
    mutating func finish() -> [RevertStep] {
        defer { openDirectories = [] }
        return openDirectories.reversed().filter { $0.status == .planned }
    }

    /// The contents of an expired directory count as expired: writing them would create it again, without a TTL.
    private func isExpired(_ key: [UInt8], _ state: KeyState, _ liveLeases: Set<Int64>, _ now: Int64) -> Bool {
        state.lease != 0 && !liveLeases.contains(state.lease) || state.expiration.map { $0 <= now } ?? false
            || openDirectories.contains { $0.status == .expired && KeySelection(subtree: $0.key).contains(key) }
    }

    private func makeStep(_ undone: KeyDifference, later: KeyChange?, hasExpired: Bool) -> RevertStep? {
        guard !KeyState.isReverted(undone.after, to: undone.before) else { return nil }
        let current = later == nil ? undone.after : later?.after
        var step = RevertStep(key: undone.key, current: current, target: undone.before, laterChange: later)
        if options.isDeletedOnly, step.target == nil || undone.after != nil && current != nil { return nil }
        if hasExpired, options.restoresExpired {
            step.target?.lease = 0
            step.target?.expiration = nil
            step.losesExpiry = true
        }
        if KeyState.isReverted(current, to: step.target) { return step.with(.alreadyReverted) }
        if hasExpired, !options.restoresExpired { return step.with(.expired) }
        if options.isDeletedOnly, current != nil { return step.with(.conflict) }
        if let later, later.index > options.lastOverwritableIndex, !isHalfReplaced(undone, later) {
            return step.with(.conflict)
        }
        return step
    }

    /// Replacing a v2 file by a directory, or the reverse, takes two writes. A run that was interrupted between them has
    /// removed the node, which must not count as a conflict.
    private func isHalfReplaced(_ undone: KeyDifference, _ later: KeyChange) -> Bool {
        guard let target = undone.before, let replaced = undone.after else { return false }
        return replaced.isDirectory != target.isDirectory && later.before == replaced && later.after == nil
    }
}
