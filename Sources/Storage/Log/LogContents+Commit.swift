import Raft
import Wire

extension LogContents {
    /// The highest index that this member's files prove to be committed. The cluster may have committed more.
    ///
    /// Three facts count: the commit index in the hard state, the applied index of the tree, and a configuration in which this
    /// member is the only voter. No other member can become leader then, so its log is final up to and including the next
    /// configuration change (compare `RaftCore.commitAddition`).
    ///
    /// - Parameter tree: the stored tree, read before this log was opened; nil when it is missing or unreadable.
    package func knownCommitIndex(tree: StoredTree?) throws(StorageError) -> Index {
        // A tree from before the cut lacks configuration changes that the log no longer has.
        let tree = tree.flatMap { $0.state.applied.index >= cut.position.index ? $0 : nil }
        let applied = tree?.state.applied.index ?? cut.position.index
        var known = max(hardState.commit, applied)
        // The configuration at a cut is recorded only in the tree.
        guard var configuration = tree?.configuration ?? (cut == .origin ? Configuration(voters: []) : nil) else { return known }
        let last = try last()
        for entry in try membershipEntries(after: applied, upTo: last) {
            guard let change = entry.payload.configurationChange else { continue }
            if configuration.voters == [identity.member] { known = max(known, entry.index) }
            configuration = configuration.applying(change)
        }
        return configuration.voters == [identity.member] ? max(known, last) : known
    }
}

/// The position and configuration of a `tree.db`.
package struct StoredTree {
    package let state: TreeState
    package let configuration: Configuration
    package let historyEvents: Int

    package init(_ reader: TreeReader) throws(StorageError) {
        state = try reader.state()
        configuration = try reader.configuration()
        historyEvents = try reader.historyEvents()
    }
}

/// The entries at the end of a log that are not known to be committed.
///
/// The cluster may have committed and acknowledged them, or a later leader may have replaced them. Offline commands never apply
/// them, and always report them.
package struct UncommittedTail: Equatable, Sendable, CustomStringConvertible {
    package let first: Index
    package let last: Index

    /// Nil when the whole log is committed.
    package init?(committed: Index, last: Index) {
        guard committed < last else { return nil }
        self.first = committed.next
        self.last = last
    }

    package var count: UInt64 { last.value - first.value + 1 }

    package var description: String {
        count == 1
            ? "1 entry at the end of the log (index \(first)) is not known to be committed"
            : "\(count) entries at the end of the log (indexes \(first) to \(last)) are not known to be committed"
    }
}
