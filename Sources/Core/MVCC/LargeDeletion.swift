/// The deletion of a range, or of the keys of a lease, that was too large to report as one event per key.
///
/// Whether a deletion is large differs between members and changes no state and no response. The history has its events
/// like any others.
package struct LargeDeletion: Equatable, Sendable {
    package enum Target: Equatable, Sendable {
        case range(KeyRange)
        case lease(Int64)
    }

    /// Contains all deleted keys. For a lease it may contain others too.
    package let range: KeyRange
    package let revision: Int64
    /// The number of deleted keys; at least 1.
    package let count: Int64

    package init(range: KeyRange, revision: Int64, count: Int64) {
        self.range = range
        self.revision = revision
        self.count = count
    }
}

/// A position within a revision that is read in pieces. Only the table that made it interprets it.
package struct RevisionCursor: Equatable, Sendable {
    package let revision: Int64
    /// The number of the next change to scan.
    package let change: Int64
    /// The changes from `change` up to `deletionEnd` are deletions in key order, and those before `key` have been read.
    package let deletionEnd: Int64
    package let key: [UInt8]

    package init(revision: Int64, change: Int64, deletionEnd: Int64 = 0, key: [UInt8] = []) {
        self.revision = revision
        self.change = change
        self.deletionEnd = deletionEnd
        self.key = key
    }
}
