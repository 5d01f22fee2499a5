import History
import Recovery

/// Decides what `load` does with each key of the file. Keys are added in byte order. Performs no I/O.
struct LoadPlanner {
    /// A v2 key that lies below a key with a value.
    struct BelowFile: Error {
        let line: Int
        let parentLine: Int
    }

    private let space: KeySpace
    private let lastOverwritable: Int64
    private let dropsExpiry: Bool
    private let isBelowTTL: Bool
    /// The v2 files and expiring directories whose keys are prefixes of the last key, shortest first.
    private var prefixes: [LoadPlan.Entry] = []

    /// - Parameters:
    ///   - lastOverwritable: A key that was written after this revision or v2 index is a conflict.
    ///   - isBelowTTL: Whether all keys were meant to vanish with a v2 directory.
    init(_ space: KeySpace, lastOverwritable: Int64, dropsExpiry: Bool, isBelowTTL: Bool) {
        self.space = space
        self.lastOverwritable = lastOverwritable
        self.dropsExpiry = dropsExpiry
        self.isBelowTTL = isBelowTTL
    }

    mutating func step(for entry: LoadPlan.Entry, current: KeyState?) throws(BelowFile) -> WriteStep {
        var step: WriteStep = WriteStep(entry, current: current)
        if try inheritsExpiry(entry) || entry.expires || isBelowTTL {
            guard dropsExpiry else { return step.with(.expired) }
            step.losesExpiry = true
        }
        guard let current else { return step }
        // Changing the kind of a v2 node would delete it first.
        guard current.isDirectory == entry.isDirectory else { return step.with(.conflict) }
        let vanishes: Bool = current.lease != 0 || current.expiration != nil
        if current.value == entry.value, step.losesExpiry || !vanishes { return step.with(.unchanged) }
        // The API cannot guard the change of a directory's TTL.
        return current.modified <= lastOverwritable && !current.isDirectory ? step : step.with(.conflict)
    }

    /// Whether a v2 node was meant to vanish with its directory.
    private mutating func inheritsExpiry(_ entry: LoadPlan.Entry) throws(BelowFile) -> Bool {
        guard space == .v2 else { return false }
        while let last = prefixes.last, !entry.key.starts(with: last.key) { prefixes.removeLast() }
        let ancestors: [LoadPlan.Entry] = prefixes.filter { entry.key[$0.key.count] == UInt8(ascii: "/") }
        if let file = ancestors.first(where: { !$0.isDirectory }) {
            throw BelowFile(line: entry.line, parentLine: file.line)
        }
        if !entry.isDirectory || entry.expires { prefixes.append(entry) }
        return !ancestors.isEmpty
    }
}

extension WriteStep {
    init(_ entry: LoadPlan.Entry, current: KeyState?) {
        self.init(
            key: entry.key, current: current,
            target: KeyState(value: entry.value, created: 0, modified: 0, isDirectory: entry.isDirectory))
    }
}
