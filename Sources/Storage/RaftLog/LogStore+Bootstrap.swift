import Codec
import Members
import Raft
import StorageFiles

extension LogStore {
    /// Creates the log of an initial member. All initial members write the same entries, so their logs agree before they connect.
    ///
    /// - Parameter members: All initial members, including `identity.member`.
    package static func bootstrap(_ path: String, identity: Identity, members: [Member]) throws(StorageError) {
        let entries = bootstrapEntries(members)
        try create(
            path, identity: identity, hardState: HardState(term: 1, commit: Index(UInt64(entries.count))), entries: entries)
    }

    /// One entry per member, ordered by id, in term 1, which never has a leader.
    package static func bootstrapEntries(_ members: [Member]) -> [LogEntry] {
        members.sorted { $0.id < $1.id }.enumerated().map { position, member in
            Timeline.fork(.add(member), index: Index(UInt64(position) + 1), term: 1)
        }
    }

    /// Creates the log of a member that joins a running cluster. It is empty, so the member is not a voter until the leader
    /// replicates its addition.
    package static func join(_ path: String, identity: Identity) throws(StorageError) { try create(path, identity: identity) }
}
