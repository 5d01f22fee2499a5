import MVCC
import V2Store

/// A request to the apply thread for past events.
package struct CatchUpQuery: Sendable {
    package var number: UInt64
    package var from: Int64
    /// The compaction revision for this query. A later compaction counts only once it has removed rows.
    package var compacted: Int64
    package var ranges: [KeyRange]
    package var wantsPrevious: Bool
    /// Set to read one piece of a large revision instead.
    package var cursor: RevisionCursor?
}

/// A read of the v2 tree for the apply thread.
package struct V2Read: Sendable {
    package let number: UInt64
    package let path: TreePath
    package let isRecursive: Bool
    /// Nil if the caller does not accept a large listing.
    package let encoder: (any ListingEncoding)?
}

/// A request to the apply thread to search the history for a v2 watch, and to record the events of its path from then
/// on.
package struct V2WatchLookup: Sendable {
    package let token: WatchToken
    package let path: TreePath
    package let isRecursive: Bool
    /// Zero if the history need not be searched.
    package var since: UInt64
}
