import HistoryStore
import Raft
import RaftLog
import StateTransfer
import StorageFiles

/// Whether a copy of a data directory, which is meant as the cluster's latest state, may lack acknowledged writes. See "A
/// doubtful backup" in docs/backup.md.
package struct Doubt: Sendable {
    package private(set) var isDoubtful: Bool
    /// The reasons, and the lesser caveats.
    package private(set) var notices: [String]
    /// The entries at the end of the log that the copy lacks.
    package let omittedTail: UncommittedTail?

    static let stoppedMemberNotice: String =
        "this member is stopped, and the other voters may have acknowledged writes without it; if its cluster still runs, "
        + "use etcliteutl backup --endpoints"

    /// - Parameter reason: Nil if there is no doubt.
    package init(reason: String?) {
        isDoubtful = reason != nil
        notices = reason.map { [$0] } ?? []
        omittedTail = nil
    }

    /// - Parameters:
    ///   - index: The last entry that the copy has.
    ///   - configuration: The voters at that entry.
    init(aboutCopyOf source: DirectorySource, upTo index: Index, with configuration: Configuration) throws(StorageError)
    {
        let freshness: Freshness = source.freshness
        let log: LogContents = try source.log.get()
        omittedTail = freshness.uncommittedTail(after: index)
        notices = freshness.notices(after: index)
        isDoubtful = freshness.omitsCommittedEntries(after: index) || source.lacksQuorum
        if source.lacksQuorum { notices.append(Backup.staleNotice) }
        let hasOtherVoters: Bool = configuration.hasVoters(besides: log.identity.member)
        // A running member always has entries on their way, which nobody has acknowledged before this command began.
        guard !source.isRunning else {
            if hasOtherVoters {
                notices.append(
                    "one member's files can lack writes that its cluster has acknowledged; prefer etcliteutl backup --endpoints"
                )
            }
            return
        }
        if hasOtherVoters { notices.append(Self.stoppedMemberNotice) }
        if hasOtherVoters || freshness.lossNotice != nil { isDoubtful = true }
        if let omittedTail, try log.hasWrites(in: omittedTail) { isDoubtful = true }
    }
}

extension Configuration {
    func hasVoters(besides member: MemberID) -> Bool { voters.contains { $0 != member } }
}
