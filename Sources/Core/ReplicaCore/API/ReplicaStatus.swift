import Members

/// The status of the replica at one moment.
package struct ReplicaStatus: Sendable {
    package var memberID: UInt64 = 0
    package var clusterID: UInt64 = 0
    package var name = ""
    /// Zero while no leader is known.
    package var leader: UInt64 = 0
    /// The time at which `leader` became known, in nanoseconds since 1970 UTC.
    package var leaderSince: Int64 = 0
    /// The start time of this process, in nanoseconds since 1970 UTC.
    package var startTime: Int64 = 0
    package var term: UInt64 = 0
    /// The term of the last applied entry. Responses carry it, and clients such as Patroni recognise a stale member by
    /// it.
    package var appliedTerm: UInt64 = 0
    package var commitIndex: UInt64 = 0
    package var appliedIndex: UInt64 = 0
    /// The v2 index (`X-Etcd-Index`).
    package var keysIndex: UInt64 = 0
    package var isLeader = false
    /// The reason why this member cannot do its job, if any, such as a full or hanging disk.
    package var fault: Unavailable?

    /// Whether this member looks dead to its clients, so that they move to the others.
    package var isOutOfService = false
    /// Whether this member may lack writes that it has answered, and so shows its state to no operator either.
    package var rejectsReads = false
    /// For example `3.4.0`; empty until the cluster has agreed on a version.
    package var clusterVersion = ""
    package var format = FormatVersion.initial
    /// The cluster's time of day, in nanoseconds since 1970 UTC.
    package var now: Int64 = 0
    package var ttlClockOffset: Int64 = 0
    /// The TTL clock, which is immune to steps of the system time.
    package var ttlNow: Int64 { now + ttlClockOffset }
    package var electionTimeoutMilliseconds: UInt64 = 1000

    package init() {}

    package var origin: ResponseOrigin {
        ResponseOrigin(clusterID: clusterID, memberID: memberID, term: appliedTerm, commitIndex: commitIndex)
    }
}

/// The part of the status that every response carries. Building a full `ReplicaStatus` costs as much as the rest of a
/// short response.
package struct ResponseOrigin: Sendable {
    package var clusterID: UInt64
    package var memberID: UInt64
    package var term: UInt64
    package var commitIndex: UInt64
}

/// A cluster member as the client APIs show it.
package struct MemberRecord: Equatable, Sendable {
    package var id: UInt64
    /// Empty for a member that has not started yet.
    package var name: String
    package var peerURLs: [String]
    package var clientURLs: [String]
    package var isLearner: Bool

    package init(id: UInt64, name: String, peerURLs: [String], clientURLs: [String], isLearner: Bool = false) {
        self.id = id
        self.name = name
        self.peerURLs = peerURLs
        self.clientURLs = clientURLs
        self.isLearner = isLearner
    }
}

/// A membership change that a client requests.
package enum MemberChange: Sendable {
    /// `isStarting` means that the new member itself makes the request, and starts as soon as it is added.
    case add(peerURLs: [String], isStarting: Bool)
    case remove(UInt64)
    case update(UInt64, peerURLs: [String])
}

package enum MemberChangeResult: Sendable {
    /// Carries the new member if one was added.
    case done(MemberRecord?)
    case idExists
    case urlExists
    case unknown
    /// The member has been removed.
    case removed
    /// Rejected, temporarily or permanently, with a message for the user.
    case rejected(String)
    case unavailable(Unavailable)
}
