import Ctl
import History
import InspectProto
import MVCC

/// Fails a query in pages if one of its permissions ends, which would otherwise look like the end of the result.
package struct PermissionCheck {
    package static let filterNote: String = "Keys that you may not read are left out."

    package static let hiddenKeysError: CommandError = CommandError(
        v3:
            "the result may lack hidden keys, whose names begin with _, because only the role root may list them; use such a user, or name a directory without them"
    )

    /// As in `Inspect.Permissions`, for any page so far.
    private(set) var omitsHidden: Bool = false
    private(set) var omitsExpiry: Bool = false
    /// Whether a page so far has selected keys that the user may not read.
    var isFiltered: Bool { initial != nil }
    /// The selections of which the user could read all keys.
    private var unfiltered: [KeyRange] = []
    /// What it could read of the others.
    private var permitted: Set<KeyRange> = []
    /// The permissions of the first page that named any.
    private var initial: [KeyRange]?

    mutating func notePage(of keys: KeySelection, _ permissions: Inspect.Permissions?) throws(CommandError) {
        // The server rejects a single key that the user may not read.
        guard keys.range.end != .single else { return }
        let wasUnfiltered: Bool = unfiltered.contains { $0.covers(keys.range) }
        guard let ranges = permissions?.ranges else {
            if !wasUnfiltered { unfiltered.append(keys.range) }
            return
        }
        guard !wasUnfiltered, keepsPermissions(for: keys, in: ranges) else {
            throw CommandError(v3: "permission denied: your permissions changed while the keys were being read")
        }
        omitsHidden = omitsHidden || keys.space == .v2 && permissions?.omitsHidden != false
        omitsExpiry = omitsExpiry || permissions?.omitsExpiry == true
        permitted.formUnion(ranges)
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
