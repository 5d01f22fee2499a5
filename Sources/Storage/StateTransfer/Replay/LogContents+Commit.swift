import Members
import Raft
import RaftLog
import StateStore
import StorageFiles

extension LogContents {
    /// The highest index that this member's databases prove to be committed. `Freshness` adds what its history proves.
    ///
    /// Four facts count: the commit index in the hard state, the `CommitMarker`, the applied index of the state
    /// database, and a configuration in which this member is the only voter. No other member can become leader then, so
    /// its log is final up to and including the next configuration change (compare `RaftCore.maybeCommit`).
    ///
    /// - Parameter stored: The stored state, read before this log was opened; nil if it is missing or unreadable.
    package func knownCommitIndex(stored: StoredState?) throws(StorageError) -> Index {
        // A state older than the compaction point lacks configuration changes that the log no longer has.
        let stored = stored.flatMap { $0.state.applied.index >= compactionPoint.position.index ? $0 : nil }
        let applied = stored?.state.applied.index ?? compactionPoint.position.index
        var known = max(hardState.commit, applied, CommitMarker.committedIndex(in: self))
        // The configuration at the compaction point is recorded only in the state database.
        guard
            var configuration = stored?.configuration ?? (compactionPoint == .origin ? Configuration(voters: []) : nil)
        else {
            return known
        }
        let last = try last()
        for entry in try membershipEntries(after: applied, upTo: last) {
            guard let change = entry.payload.configurationChange else { continue }
            if configuration.voters == [identity.member] { known = max(known, entry.index) }
            configuration = configuration.applying(change)
        }
        return configuration.voters == [identity.member] ? max(known, last) : known
    }
}

/// The position and configuration recorded in a state database.
package struct StoredState {
    package let state: StateMetadata
    package let configuration: Configuration
    package let maxV2Events: Int

    package init(_ reader: StateReader) throws(StorageError) {
        state = try reader.state()
        configuration = try reader.configuration()
        maxV2Events = try reader.maxV2Events()
    }

    package init(applied: LogPosition, members: [Member]) {
        state = StateMetadata(applied: applied)
        configuration = MembershipRules.configuration(of: members)
        maxV2Events = StateReader.defaultMaxV2Events
    }

    package init(_ machine: StateMachine) {
        state = machine.state
        configuration = MembershipRules.configuration(of: machine.members)
        maxV2Events = StateReader.defaultMaxV2Events
    }
}

/// The entries at the end of a log that are not known to be committed.
///
/// The cluster may have committed and acknowledged them, or a later leader may have replaced them. Offline commands
/// never apply them, and always report them.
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
