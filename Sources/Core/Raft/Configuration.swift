/// The cluster configuration: voters form quorums, learners only receive the log (thesis §4.2.1). Both lists are
/// sorted, and they are disjoint.
package struct Configuration: Hashable, Sendable {
    package private(set) var voters: [MemberID]
    package private(set) var learners: [MemberID]

    package init(voters: [MemberID], learners: [MemberID] = []) {
        self.voters = Array(Set(voters)).sorted()
        self.learners = Array(Set(learners).subtracting(voters)).sorted()
    }

    /// The size of a majority of voters: floor(N / 2) + 1.
    package var quorum: Int { voters.count / 2 + 1 }

    package func contains(_ member: MemberID) -> Bool { voters.contains(member) || learners.contains(member) }

    package func applying(_ change: ConfigurationChange) -> Configuration {
        switch change {
        case .addVoter(let member): Configuration(voters: voters + [member], learners: learners.filter { $0 != member })
        case .addLearner(let member):
            voters.contains(member) ? self : Configuration(voters: voters, learners: learners + [member])
        case .remove(let member):
            Configuration(voters: voters.filter { $0 != member }, learners: learners.filter { $0 != member })
        }
    }
}

/// A single-server membership change. It adds or removes at most one voter, so the old and new majorities overlap
/// (thesis §4.1).
package enum ConfigurationChange: Hashable, Sendable {
    /// Adds a new voter or promotes a learner.
    case addVoter(MemberID)
    case addLearner(MemberID)
    case remove(MemberID)
}

/// The part of a log entry that the core needs: its position and its configuration change, if any. The caller keeps the
/// payload.
package struct EntryHeader: Hashable, Sendable {
    package var position: LogPosition
    /// Takes effect as soon as the entry is in the log, committed or not (thesis §4.1).
    package var change: ConfigurationChange?

    package init(position: LogPosition, change: ConfigurationChange? = nil) {
        self.position = position
        self.change = change
    }
}
