import EtcdFormats

/// One member's part in electing the *source*: the member whose etcd data becomes the state of the whole cluster.
///
/// A member stores a binding vote before any peer can read it. See docs/architecture/import.md for the safety argument.
package struct ImportVote: Codable, Equatable, Sendable {
    /// A member of the etcd cluster.
    package struct Peer: Codable, Equatable, Sendable {
        package var id: UInt64
        package var name: String
        package var peerURLs: [String]
    }

    /// A summary of etcd's files, which no longer change.
    package struct Log: Codable, Equatable, Sendable {
        /// The position of the last entry, committed or not.
        package var lastTerm: UInt64
        package var lastIndex: UInt64
        /// The last index that the files show to be committed.
        package var committed: UInt64
        /// The last index that the v3 database contains.
        package var applied: UInt64
        /// The term of the hard state.
        package var term: UInt64
        /// The voters at `committed`, and after each later membership change.
        package var voterSets: [[UInt64]]
        /// The voters and learners after the last entry, followed by the other members of `voterSets`.
        package var peers: [Peer]
    }

    /// A summary of etcd's database, for `ImportComparison`.
    package struct Contents: Codable, Equatable, Sendable {
        /// The first and the last revision that the database can be read at.
        package var compacted: Int64 = 0
        package var revision: Int64 = 0
        /// The hashes at those two revisions of this member and of the others, as far as this member has them.
        package var sums: [Int64: RevisionHashes.Sums] = [:]
        /// Covers the revision, the users and the roles after the last entry of the log.
        package var endHash: UInt64 = 0
        /// The members that a CORRUPT alarm names after the last entry; 0 stands for any member.
        package var corruptMembers: [UInt64] = []
    }

    /// The result of the election.
    package struct Source: Codable, Equatable, Sendable {
        package var member: UInt64
        /// The index and term from which the cluster continues.
        package var index: UInt64
        package var term: UInt64
        /// The voters and learners of the imported cluster.
        package var members: [Peer]
        /// A random number, by which a member that is left from an undone import is kept out of the next one.
        package var importID: UInt64?
    }

    package let cluster: UInt64
    package let member: UInt64
    package let log: Log
    /// The IDs of the voters and learners after the last entry.
    package let memberIDs: [UInt64]
    package var contents = Contents()
    /// False while etcd could still start on this member and extend its log. The election ignores such a vote.
    package var isBinding = true
    /// The member that this one votes for; at first itself. A vote for another member withdraws this one for good.
    package private(set) var candidate: UInt64
    /// Once this is set, the vote never changes again.
    package private(set) var source: Source?

    package init(cluster: UInt64, member: UInt64, log: Log, memberIDs: [UInt64]) {
        self.cluster = cluster
        self.member = member
        self.log = log
        self.memberIDs = memberIDs
        candidate = member
    }

    /// Raft's order of logs (thesis §3.6.1). Among equal logs, the one with the least to replay is first.
    var rank: (UInt64, UInt64, UInt64, UInt64) { (log.lastTerm, log.lastIndex, log.applied, member) }

    /// Whether this member can still win. The source must be a voter, because it is the only possible first leader.
    private var isRunning: Bool { candidate == member && log.voterSets.last?.contains(member) == true }

    /// Takes one step of the election.
    ///
    /// - Parameter others: The votes of other members of this cluster, one for each. They may be outdated.
    package mutating func update(with others: [ImportVote]) {
        guard source == nil else { return }
        let others = others.filter(\.isBinding)
        if let decided = others.compactMap(\.source).first {
            source = decided
        } else if isRunning, hasMajority(others) {
            win(term: others.map(\.log.term).max() ?? 0, members: memberIDs)
        } else if candidate == member || others.contains(where: { $0.member == candidate && $0.candidate != candidate })
        {
            // The vote is free: it is still this member's own, or its candidate has withdrawn and so can never win.
            let best = others.filter { $0.isRunning && $0.rank > rank }.max { $0.rank < $1.rank }
            if let best { candidate = best.member }
        }
    }

    /// `--force-new-cluster`: makes this member the source of a cluster of one, without an election.
    package mutating func force() {
        if source == nil { win(term: 0, members: [member]) }
    }

    private func hasMajority(_ others: [ImportVote]) -> Bool {
        let supporters = Set(others.filter { $0.candidate == member && $0.rank < rank }.map(\.member) + [member])
        return log.voterSets.allSatisfy { voters in voters.count(where: supporters.contains) > voters.count / 2 }
    }

    /// The cluster continues in the highest known term, because some clients distrust a member whose term has
    /// decreased.
    private mutating func win(term: UInt64, members: [UInt64]) {
        source = Source(
            member: member, index: max(log.lastIndex, log.committed), term: max(term, log.term, log.lastTerm),
            members: log.peers.filter { members.contains($0.id) }, importID: .random(in: 1 ... .max))
    }
}
