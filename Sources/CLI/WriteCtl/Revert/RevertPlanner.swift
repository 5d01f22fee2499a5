import History

/// Decides what `revert` does to each changed key, and in which order. Performs no I/O.
///
/// Keys are added in key order, which puts a v2 directory before its descendants. That is the order for creating them.
/// The removal of a directory is held back until its descendants have passed. Memory is therefore bounded by the
/// nesting of the keys.
struct RevertPlanner {
    struct Options: Equatable, Sendable {
        /// Changes after this log index are conflicts. It is `--until`, or later with `--force`.
        var lastOverwritableIndex: UInt64
        var isDeletedOnly = false
        /// Whether a key whose lease or TTL has ended is restored without it, instead of being skipped.
        var restoresExpired = false
        var changesLocks = false
        /// Like `lastOverwritableIndex`, for the changes that `PresentStates` finds, which have no log index.
        var lastOverwritableRevision: Int64 = 0

        func mayOverwrite(_ change: KeyChange) -> Bool {
            change.index == 0 ? change.revision <= lastOverwritableRevision : change.index <= lastOverwritableIndex
        }
    }

    private let options: Options
    private let lost: LostDirectories
    /// The steps of the v2 directories whose descendants may still follow, outermost first.
    private var openDirectories: [WriteStep] = []

    init(_ options: Options, lost: LostDirectories = LostDirectories()) {
        self.options = options
        self.lost = lost
    }

    /// Returns the steps that are due, in order.
    ///
    /// - Parameters:
    ///   - undone: The key's changes after `--to` and up to `--until`.
    ///   - later: The key's last change after `--until`.
    ///   - liveLeases: Includes the key's lease at `--to`, if that still exists.
    ///   - now: The cluster's TTL clock in nanoseconds.
    mutating func add(_ undone: KeyDifference, later: KeyChange?, liveLeases: Set<Int64>, now: Int64) -> [WriteStep] {
        var due: [WriteStep] = []
        while let directory = openDirectories.last, !KeySelection(subtree: directory.key).range.contains(undone.key) {
            openDirectories.removeLast()
            if Self.isDeferred(directory) { due.append(directory) }
        }
        guard !KeyState.isAt(undone.after, target: undone.before) else { return due }
        var undone = undone
        if let end = inheritedExpiration(of: undone, now: now), end < undone.before?.expiration ?? .max {
            undone.before?.expiration = end
        }
        let hasExpired =
            undone.before.map { $0.lease != 0 && !liveLeases.contains($0.lease) || $0.expiration ?? .max <= now }
            ?? false
        guard let step = makeStep(undone, later: later, hasExpired: hasExpired) else { return due }
        if step.status == .lock, step.current != nil {
            // A directory cannot go while it contains this node.
            due += openDirectories.filter(Self.isDeferred).map { $0.with(.lock) }
            openDirectories.removeAll(where: Self.isDeferred)
        }
        if Self.isDeferred(step) || step.target?.isDirectory == true { openDirectories.append(step) }
        return Self.isDeferred(step) ? due : due + [step]
    }

    private static func isDeferred(_ step: WriteStep) -> Bool { step.status == .planned && step.removesDirectory }

    /// Returns the steps that were held back, after the last key.
    mutating func finish() -> [WriteStep] {
        defer { openDirectories = [] }
        return openDirectories.reversed().filter(Self.isDeferred)
    }

    /// The time at which a v2 node would have vanished with a directory that does not come back.
    private func inheritedExpiration(of undone: KeyDifference, now: Int64) -> Int64? {
        guard !lost.expirations.isEmpty || !lost.isComplete || !openDirectories.isEmpty else { return nil }
        var end: Int64?
        for path in LostDirectories.ancestors(of: undone.key) {
            if let step = openDirectories.last(where: { $0.key == path }) {
                if step.status == .expired, step.current?.isDirectory != true { return 0 }
                // A restored directory takes its contents along, unless it has expired again during the revert.
                if step.status == .planned || step.status == .unchanged {
                    return step.current == nil && step.target?.expiration ?? .max <= now ? 0 : end
                }
            }
            if let expiration = lost.expirations[path] { end = min(end ?? .max, expiration) }
        }
        return !lost.isComplete && undone.last.action == .expire ? 0 : end
    }

    private func makeStep(_ undone: KeyDifference, later: KeyChange?, hasExpired: Bool) -> WriteStep? {
        let current = later == nil ? undone.after : later?.after
        var step = WriteStep(key: undone.key, current: current, target: undone.before, laterChange: later)
        if options.isDeletedOnly, step.target == nil || undone.after != nil && current != nil { return nil }
        let isLock = step.isLock
        if hasExpired, options.restoresExpired {
            step.target?.lease = 0
            step.target?.expiration = nil
            step.losesExpiry = true
        }
        if KeyState.isAt(current, target: step.target) { return step.with(.unchanged) }
        if hasExpired, !options.restoresExpired { return step.with(.expired) }
        if isLock || step.mayBeLock || lost.isBelowTTL(undone.key), !options.changesLocks { return step.with(.lock) }
        if options.isDeletedOnly, current != nil { return step.with(.conflict) }
        if let later, !options.mayOverwrite(later), !isHalfReplaced(undone, later) {
            return step.with(.conflict)
        }
        return step
    }

    /// Replacing a v2 file by a directory, or the reverse, takes two writes. A run that was interrupted between them
    /// has removed the node, which must not count as a conflict.
    private func isHalfReplaced(_ undone: KeyDifference, _ later: KeyChange) -> Bool {
        guard let target = undone.before, let replaced = undone.after else { return false }
        return replaced.isDirectory != target.isDirectory && later.before == replaced && later.after == nil
    }
}

/// The v2 directories with a TTL that existed at `--to` and are gone. Writing a node would create them again without
/// one, so a node that was meant to vanish with its directory would stay forever.
struct LostDirectories {
    /// On the TTL clock, by path.
    var expirations: [[UInt8]: Int64] = [:]
    /// False if the user may not read some of the directories.
    var isComplete = true
    /// The directories that have changed since `--to`, and have a TTL now. Each may be a lock with a new holder.
    var expiring: Set<[UInt8]> = []

    func isBelowTTL(_ path: [UInt8]) -> Bool {
        !expiring.isEmpty && Self.ancestors(of: path).contains(where: expiring.contains)
    }

    /// - Parameter difference: A node's changes from `--to` up to the present.
    mutating func add(_ difference: KeyDifference) {
        if let after = difference.after, after.isDirectory, after.expiration != nil { expiring.insert(difference.key) }
        guard let before = difference.before, before.isDirectory, difference.after?.created != before.created else {
            return
        }
        expirations[difference.key] = difference.last.action == .expire ? 0 : before.expiration
    }

    /// Nearest first, without the root.
    static func ancestors(of path: [UInt8]) -> [[UInt8]] {
        path.indices.dropFirst().reversed().filter { path[$0] == UInt8(ascii: "/") }.map { Array(path[..<$0]) }
    }
}
