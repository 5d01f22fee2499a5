import Auth
import Members
import Raft
import StateStore
import StateTransfer
import StorageFiles
import V2Store

extension Restore {
    /// The member that a restore has made.
    package struct NewMember: Sendable {
        /// Among several members it is provisional. The cluster ID is then equal on the hosts that can vote together.
        package let identity: Identity
        /// The values from which it continues. Several members may agree on higher ones.
        package let counters: Counters
        /// What that adds to the v3 revision.
        package let bump: UInt64
        /// Warnings for the operator.
        package let notices: [String]
    }

    /// The values from which a cluster with this state continues, and the warning if that may repeat revisions.
    package func start(from source: Counters) -> (counters: Counters, warning: String?) {
        guard let bump else { return RevisionClock.start(above: max(source.highest, knownEnd), at: time) }
        func bumped(_ value: UInt64) -> UInt64 { UInt64(clamping: UInt128(value) + UInt128(bump)) }
        return (Counters(revision: bumped(source.revision), keysIndex: bumped(source.keysIndex)), nil)
    }

    /// Makes a private directory that has only a state database, as one file without a WAL, a member of a new cluster.
    ///
    /// - Parameters:
    ///   - source: Names the origin of the state in errors.
    ///   - cluster: The cluster that the state is from.
    ///   - origin: For `Identity.origin`.
    func startCluster(in directory: DataDirectory, from source: String, of cluster: ClusterID, origin: String)
        throws(StorageError) -> NewMember
    {
        var notices: [String] = try ExcludedPrefixes.notices(forFile: directory.stateDatabase)
        let reader: StateReader = try StateReader(path: directory.stateDatabase, as: .immutable)
        let state: StateMetadata = try reader.state()
        let ending: ShortLivedKeys = bump == 0 ? ShortLivedKeys() : try ShortLivedKeys(reader, sourceTime: sourceTime)
        let contents: String =
            "\(cluster)-\(try reader.timeline())/\(try reader.leasesAndAccessDigest())/\(ending.digest)"
        reader.close()
        let access: AuthStores? = try ClusterStart.detach(
            directory.stateDatabase, from: source, mayDropAuth: mayDropAuth)
        let (counters, warning): (Counters, String?) = start(from: Counters(state))
        try counters.requireInRange(for: source)
        notices += [warning, ending.notice].compactMap { $0 }
        if bump != 0, !marksCompacted, state.revisions.skipped.upperBound > state.revisions.compacted {
            notices.append(
                "the revisions below \(state.revisions.skipped.upperBound), from before an earlier restore, are compacted"
            )
        }

        let name: String = name ?? "default"
        let urls: [String: [String]] = otherMembers.merging([name: peerURLs ?? ["http://localhost:2380"]]) { $1 }
            .mapValues { $0.sorted() }
        let isAlone: Bool = urls.count == 1
        let number: UInt64 = RestoreVote.randomID()
        let clusterID: UInt64 = isAlone ? RestoreVote.randomID() : fingerprint(of: state, contents, urls)
        var member: ClusterStart = ClusterStart(
            identity: Identity(member: MemberID(number), cluster: ClusterID(clusterID), origin: origin),
            members: urls.map {
                Member(id: MemberID($0.key == name ? number : RestoreVote.randomID()), name: $0.key, peerURLs: $0.value)
            })
        member.payloads = ending.payloads(at: time)
        if isAlone {
            member.counters = counters
            member.marksCompacted = marksCompacted
        } else {
            let vote: RestoreVote = RestoreVote(
                name: name, number: number, fingerprint: clusterID, peerURLs: urls, counters: counters,
                followsClock: bump == nil, marksCompacted: marksCompacted)
            try RestoredHost.write(vote, in: directory)
            notices.append("the hosts agree on the cluster's ID and revision when a majority of them has started")
        }
        try directory.setHold(seconds: max(ending.seconds, pendingHoldSeconds))
        try member.write(in: directory, log: isAlone ? directory.log : directory.provisionalLog, access: access)
        return NewMember(
            identity: member.identity, counters: counters, bump: counters.revision - Counters(state).revision,
            notices: notices)
    }

    /// Returns a digest of everything that determines the initial state.
    ///
    /// Restored members start with logs that end at the same index, so Raft assumes that their states are equal. The digest
    /// does not depend on which member's files the state is from.
    private func fingerprint(of state: StateMetadata, _ contents: String, _ members: [String: [String]]) -> UInt64 {
        let counters: MVCCCounters = state.revisions
        let parts: [String] =
            [
                "\(contents)/\(state.hash.hex)/\(state.applied.index)/\(state.applied.term)/\(state.time)",
                "\(counters.current)/\(counters.compacted)/\(state.keysIndex)/\(state.format)",
                "\(bump.map { "\($0)" } ?? "")/\(marksCompacted)/\(mayDropAuth)/\(token)",
            ] + members.map { "\($0.key)=\($0.value.joined(separator: ","))" }.sorted()
        return max(1, StateHash.sum(of: Array(parts.joined(separator: "\n").utf8)))
    }
}
