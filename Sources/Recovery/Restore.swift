import Keyspace
import Raft
import Storage
import Wire

/// Makes a data directory from a backup: a member of a new cluster, with the keys of the old one.
package struct Restore: Sendable {
    /// Nil: as in the data directory of an etcd, or "default".
    package var name: String?
    /// Nil: as in the data directory of an etcd, or `http://localhost:2380`.
    package var peerURLs: [String]?
    /// Peer URLs of the others by their names. Each of them is made from the same backup, with the same token, and knows all.
    package var others: [String: [String]]
    /// Makes the identities; the same backup and the same token and URLs give the same ones. Two clusters restored from one
    /// backup must not share it.
    package var token: String
    /// Added to the v2 index: for a backup that is older than what clients of the lost cluster have seen.
    package var indexesSkipped: UInt64
    /// A snapshot of etcd is taken though it is not what its digest says.
    package var skipsDigest = false
    /// The operator has stated which members the new cluster has. Required for the directory of an etcd with several members.
    package var isMembershipExplicit = false

    /// A token that gives identities no other cluster has.
    package static func randomToken() -> String { String(UInt64.random(in: 0...UInt64.max), radix: 16) }

    package init(name: String?, peerURLs: [String]?, others: [String: [String]] = [:], token: String, indexesSkipped: UInt64 = 0) {
        self.name = name
        self.peerURLs = peerURLs
        self.others = others
        self.token = token
        self.indexesSkipped = indexesSkipped
    }

    package struct Report: Sendable {
        package let directory: String
        package let backup: BackupManifest
        package let identity: Identity
        /// Where the v2 index goes on.
        package let keysIndex: UInt64
        /// What whoever starts the member should know.
        package var notices: [String] = []
    }

    /// - Parameter source: a backup, or what an etcd has made: a snapshot, or its data directory.
    package func run(_ source: String, into path: String) throws(RecoveryError) -> Report {
        guard EtcdImport.isFor(source) else { return try restore(source, into: path) }
        // Reading all of an etcd takes a while: what is in the way is told before.
        try NewDirectory.requireFree(path)
        return try PrivateFolder.with(beside: path) { (folder) throws(RecoveryError) in
            let backup = folder + "/backup.db"
            let outcome = try recovering { () throws(StorageError) in
                try EtcdImport(source, skipsDigest: skipsDigest).write(to: backup)
            }
            guard outcome.memberCount <= 1 || isMembershipExplicit else {
                throw .refused(
                    "\(source) belongs to an etcd cluster of \(outcome.memberCount) members; importing each member's directory "
                        + "would give separate clusters. For one cluster, copy this one directory to every member and run "
                        + "there: ETCDCTL_API=3 etclitectl snapshot restore COPY --data-dir NEW --name NAME "
                        + "--initial-advertise-peer-urls URL --initial-cluster NAME=URL,... For a cluster of one member: "
                        + "etcliteutl restore \(source) --data-dir \(path) --single-member")
            }
            var member = self
            member.name = name ?? outcome.name
            member.peerURLs = peerURLs ?? (outcome.peerURLs.isEmpty ? nil : outcome.peerURLs)
            var report = try member.restore(backup, into: path)
            report.notices = outcome.notices
            if outcome.memberCount > 1, !others.isEmpty {
                report.notices.append("restore the other members from a copy of this same directory, not from their own")
            }
            return report
        }
    }

    private func restore(_ file: String, into path: String) throws(RecoveryError) -> Report {
        try Looking.file(file)
        let (name, peerURLs) = (name ?? "default", peerURLs ?? ["http://localhost:2380"])
        let source = try recovering { () throws(StorageError) in try BackupFile.verify(file) }
        let members = others.merging([name: peerURLs]) { $1 }.map { name, peerURLs in
            Member(id: MemberID(digest(of: source, peerURLs).high), name: name, peerURLs: peerURLs.sorted())
        }
        let identity = try identity(from: source, members, peerURLs)
        let manifest = try NewDirectory.build(
            path,
            { (directory: DataDirectory) throws(StorageError) in
                let manifest = try BackupFile.restore(
                    file, into: directory,
                    as: BackupFile.Restoration(identity: identity, members: members, indexesSkipped: indexesSkipped))
                guard manifest == source else { throw .refused("\(file) changed while it was restored") }
                return manifest
            }, pass: { Failpoint.pass("restore.before-rename") })
        return Report(
            directory: path, backup: manifest, identity: identity, keysIndex: manifest.keysIndex + indexesSkipped)
    }

    private func identity(from source: BackupManifest, _ members: [Member], _ peerURLs: [String]) throws(RecoveryError) -> Identity {
        let origin =
            "restored from a backup of member \(source.member) of cluster \(source.cluster) at index \(source.applied.index)"
        let own = MemberID(digest(of: source, peerURLs).high)
        let cluster = MemberID(digest(of: source, members.map { "\($0.name)=\($0.peerURLs.joined(separator: ","))" }).low)
        let new = members.map(\.id) + [cluster]
        guard Set(new).count == new.count, Set(new).isDisjoint(with: [source.member, source.cluster, .none]) else {
            throw .refused("this token gives an identity that is in use; choose another --initial-cluster-token")
        }
        return Identity(member: own, cluster: cluster, origin: origin)
    }

    /// A digest of everything that decides the initial state: the source, its contents, the revision bump and the token.
    ///
    /// Restored members start with an empty log at the same index, so Raft takes their states as equal. Members whose states
    /// differ must therefore get different cluster ids, which makes them reject each other.
    private func digest(of source: BackupManifest, _ members: [String]) -> StateHash {
        let state = [
            "\(source.cluster)", "\(source.member)", source.stateHash, "\(source.stateChecksum)", "\(source.applied.term)",
            "\(source.revision)", "\(indexesSkipped)",
        ]
        var digest = StateHash()
        digest.add(
            TreePath(clean: Array(state.joined(separator: "/").utf8)),
            TreeNode(
                isDirectory: false, value: Array((members.sorted() + [token]).joined(separator: "\n").utf8),
                created: source.applied.index.value, modified: source.keysIndex))
        return digest
    }
}
