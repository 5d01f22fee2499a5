import Auth
import EtcdFormats
import MVCC
import Raft
import StorageFiles
import V2Store

extension EtcdImport {
    /// Summarizes the log of a data directory, without reading the keys.
    ///
    /// - Returns: The member's initial vote, and etcd's internal keys after the last entry.
    func survey() throws(StorageError) -> (vote: ImportVote, systemKeys: V2SystemKeys) {
        guard let log, let snapshot, log.node != 0 else {
            throw .rejected("etcd's WAL names no member, so that etcd never started; empty the data directory")
        }
        var systemKeys = V2SystemKeys()
        for (path, node) in snapshot.store?.nodes ?? [] where path.bytes.starts(with: "/0".utf8) {
            systemKeys.add(node, at: path)
        }
        try addMembersOfDatabase(to: &systemKeys)
        let committed = max(log.commit, snapshot.index, database?.applied ?? 0)
        var voterSets = [systemKeys.voters]
        var everyone = systemKeys.members
        for offset in 0..<log.count {
            let (index, effect) = try log.effect(of: offset)
            if case .v2System(let commands) = effect { for command in commands { _ = systemKeys.apply(command, at: 0) } }
            guard case .membership(let change) = effect else { continue }
            for command in try commands(for: change, systemKeys) { _ = systemKeys.apply(command, at: 0) }
            if index <= committed { (voterSets, everyone) = ([], []) }
            voterSets.append(systemKeys.voters)
            everyone += systemKeys.members
        }
        let members = systemKeys.members
        var seen = Set<MemberID>()
        let peers = (members + everyone).filter { seen.insert($0.id).inserted }.map {
            ImportVote.Peer(id: $0.id.value, name: $0.name, peerURLs: $0.peerURLs)
        }
        let last = log.count > 0 ? log.position(of: log.count - 1) : logStart
        guard max(last.index, last.term, committed, log.term) < UInt64(Int64.max) / 2 else {
            throw .corrupted(file: "etcd's WAL", location: "its last entry", reason: "the index or term is out of range")
        }
        let summary = ImportVote.Log(
            lastTerm: last.term, lastIndex: last.index, committed: committed, applied: database?.applied ?? 0, term: log.term,
            voterSets: voterSets, peers: peers)
        return (ImportVote(cluster: log.cluster, member: log.node, log: summary, memberIDs: members.map(\.id.value)), systemKeys)
    }

    /// Hashes the revision, the users and the roles. Passwords are left out, because their salts may differ between members.
    static func hash(revision: Int64, auth: V3AuthStore) -> UInt64 {
        var records = ["\(revision) \(auth.isEnabled)"]
        for user in auth.users { records += ["user \(user.name)"] + user.roles.map { "user \(user.name) \($0)" } }
        for role in auth.roles {
            records.append("role \(role.name)")
            records += role.grants.map { "role \(role.name) \($0.kind) \($0.range.start) \($0.range.end)" }
        }
        return Set(records).reduce(0) { $0 &+ StateHash.sum(of: Array($1.utf8)) }
    }
}
