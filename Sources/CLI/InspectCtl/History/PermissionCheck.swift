import Ctl
import History
import InspectProto
import MVCC

/// Fails a query in pages if one of its permissions ends, which would otherwise look like the end of the result.
struct PermissionCheck {
    /// Whether a page so far has selected keys that the user may not read.
    private(set) var isFiltered: Bool = false
    /// The selections of which the user could read all keys.
    private var unfiltered: [KeyRange] = []
    /// What it could read of the others.
    private var permitted: Set<KeyRange> = []
    /// The permissions of the first page that named any.
    private var initial: [KeyRange]?

    mutating func notePage(of keys: KeySelection, isFiltered: Bool, _ permissions: Inspect.Permissions?)
        throws(CommandError)
    {
        // The server rejects a single key that the user may not read.
        guard keys.range.end != .single else { return }
        let wasUnfiltered: Bool = unfiltered.contains { $0.covers(keys.range) }
        guard isFiltered else {
            if !wasUnfiltered { unfiltered.append(keys.range) }
            return
        }
        let ranges: [KeyRange]? = permissions?.ranges
        guard !wasUnfiltered, ranges.map({ keepsPermissions(for: keys, in: $0) }) != false else {
            throw CommandError(v3: "permission denied: your permissions changed while the keys were being read")
        }
        self.isFiltered = true
        permitted.formUnion(ranges ?? [])
        initial = initial ?? ranges
    }

    /// Whether the first pages were read without permission for all of `range`, which may have been granted since.
    func hasLacked(_ range: KeyRange) -> Bool { initial?.contains { $0.covers(range) } == false }

    private func keepsPermissions(for keys: KeySelection, in ranges: [KeyRange]) -> Bool {
        let selected: [KeyRange] = keys.extent.compactMap(keys.range.intersection)
        return permitted.subtracting(ranges).flatMap { selected.compactMap($0.intersection) }.allSatisfy { needed in
            ranges.contains { $0.covers(needed) }
        }
    }
}

extension KeyRange {
    fileprivate func covers(_ other: KeyRange) -> Bool {
        contains(other.start) && spanning(other).upperBound == upperBound
    }
}
