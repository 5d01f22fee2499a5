import Members
import Raft
import StateStore
import StateTransfer
import StorageFiles
import V2Store

/// Creates a data directory from a backup. The result is a member of a new cluster that has the keys of the old one.
package struct Restore: Sendable {
    /// The member name. If nil, the name in the etcd data directory being imported, or else "default".
    package var name: String?
    /// The peer URLs. If nil, those in the etcd data directory being imported, or else `http://localhost:2380`.
    package var peerURLs: [String]?
    /// The peer URLs of the other members, by name. Every member must be restored from the same backup, with the same
    /// token and member list.
    package var otherMembers: [String: [String]]
    /// Seeds the member and cluster IDs: the same backup, token and URLs give the same IDs. Two clusters restored from
    /// one backup must use different tokens.
    package var token: String
    /// Added to the v2 index and the v3 revision, for a backup that is older than what clients of the lost cluster have
    /// seen.
    package var indexBump: UInt64
    /// Raises the bump as far as needed for both the v2 index and the v3 revision to reach this value.
    package var minRevision: UInt64 = 0
    /// The time of day. If it is set, the restore chooses the bump instead of `indexBump`, and converts etcd's files
    /// without one.
    package var bumpTime: Int64?
    /// Accepts a recording that lacks the users of its cluster; see `MissingUsers`.
    package var mayDropAuth: Bool = false
    /// Compacts the v3 history, as etcd's `--mark-compacted` does. Otherwise only the revisions that the bump skips are
    /// rejected.
    package var marksCompacted = false
    /// Accepts an etcd snapshot without verifying its SHA-256 digest, and data under a CORRUPT alarm.
    package var skipsDigest = false
    /// True if the operator specified the members of the new cluster. Required to import the directory of a
    /// multi-member etcd cluster; for other sources, a notice says that the member is alone.
    package var isMembershipExplicit = false
    /// The directory for the Raft log (`--wal-dir`); nil keeps it in the data directory.
    package var walDirectory: String?
    /// Whether the backup was converted from etcd's files, so that no earlier release has run the cluster.
    private var isImport: Bool = false

    /// Returns a token that gives IDs that no other cluster has.
    package static func randomToken() -> String { String(UInt64.random(in: 0...UInt64.max), radix: 16) }

    package init(
        name: String?, peerURLs: [String]?, otherMembers: [String: [String]] = [:], token: String, indexBump: UInt64 = 0
    ) {
        self.name = name
        self.peerURLs = peerURLs
        self.otherMembers = otherMembers
        self.token = token
        self.indexBump = indexBump
    }

    package struct Report: Sendable {
        package let directory: String
        package let backup: CopyManifest
        package let identity: Identity
        /// The v2 index of the new directory, including the bump.
        package let keysIndex: UInt64
        /// What was added to the v2 index and the v3 revision.
        package let bump: UInt64
        /// Warnings for the operator.
        package var notices: [String] = []
        /// Whether the directory was made from a backup that may lack acknowledged writes.
        package var isDoubtful: Bool = false
    }

    /// - Parameter source: An etclite backup, an etcd snapshot, or an etcd data directory.
    package func run(_ source: String, into path: String) throws(StorageError) -> Report {
        try run(source, with: DirectoryBuilder(path))
    }

    /// For a caller that has claimed the new directory already. The source may be in the builder's scratch directory.
    ///
    /// - Parameter isIntermediate: Whether the caller has made the source as a `BackupFile.Purpose.intermediate`. It
    ///   is then moved, and not copied.
    package func run(_ source: String, with builder: DirectoryBuilder, isIntermediate: Bool = false)
        throws(StorageError) -> Report
    {
        func create() throws(StorageError) -> Report {
            try isIntermediate
                ? restore(source, with: builder, isIntermediate: true) : build(from: source, with: builder)
        }
        let directory = DataDirectory(path: builder.path)
        guard let walDirectory else { return try create() }
        try directory.requireUsable(walDirectory: walDirectory)
        try WALDirectory(path: walDirectory).requireVacant(for: directory)
        // After a crash between the two steps the directory is complete, and the server moves the log when it starts.
        let report = try create()
        do { try directory.moveLog(to: walDirectory) } catch {
            guard case .diskFull(let text) = error else { throw error }
            throw .diskFull(
                "\(text); \(builder.path) is restored, so free some space and start the server, which moves the log")
        }
        return report
    }

    private func build(from source: String, with builder: DirectoryBuilder) throws(StorageError) -> Report {
        let backup = builder.scratch + "/imported.db"
        if ReleaseCandidateBackup.isOne(source) {
            try ReleaseCandidateBackup.convert(source, to: backup)
            return try BackupFile.reportingErrors(source, inPlaceOf: backup) { () throws(StorageError) in
                try restore(backup, with: builder)
            }
        }
        guard EtcdImport.isEtcdData(source) else { return try restore(source, with: builder) }
        // The import is not kept, so that its memory is free before the restore begins.
        let outcome = try EtcdImport(source, skipsDigest: skipsDigest).write(to: backup, as: .intermediate)
        let alarms = outcome.corruptMembers.map { "etcd has a CORRUPT alarm for member \(MemberID($0))" }
        // A snapshot does not record which member it is from.
        guard
            skipsDigest
                || !outcome.corruptMembers.contains(where: { outcome.owner == nil || $0 == outcome.owner || $0 == 0 })
        else {
            throw .rejected(
                "\(alarms.joined(separator: "; ")), so \(source) may hold corrupt data. Restore an earlier snapshot, or the data "
                    + "directory of another member. If this copy is from a sound member, or is the last one, add --skip-hash-check"
            )
        }
        guard outcome.memberCount <= 1 || isMembershipExplicit else {
            throw .rejected(
                "\(source) belongs to an etcd cluster of \(outcome.memberCount) members; importing each member's directory "
                    + "would create separate clusters. To get one cluster, copy this directory to every member and run this "
                    + "on each: etcliteutl restore COPY --data-dir NEW --name NAME "
                    + "--initial-advertise-peer-urls URL --initial-cluster NAME=URL,... For a single-member cluster, run: "
                    + "etcliteutl restore \(source) --data-dir \(builder.path) --single-member")
        }
        var member = self
        member.bumpTime = nil
        member.isImport = true
        member.isMembershipExplicit = isMembershipExplicit || outcome.memberCount == 1
        member.name = name ?? outcome.name
        member.peerURLs = peerURLs ?? (outcome.peerURLs.isEmpty ? nil : outcome.peerURLs)
        var report = try member.restore(backup, with: builder, isIntermediate: true)
        report.notices += outcome.notices + alarms.map { $0 + "; check the restored keys" }
        if outcome.memberCount > 1, !otherMembers.isEmpty {
            report.notices.append("restore the other members from a copy of this same directory, not from their own")
        }
        return report
    }

    private func restore(_ file: String, with builder: DirectoryBuilder, isIntermediate: Bool = false)
        throws(StorageError) -> Report
    {
        try builder.build(
            { (directory: DataDirectory) throws(StorageError) -> Report in
                let source = try Self.unpack(file, to: directory.stateDatabase, isIntermediate: isIntermediate)
                Failpoint.hit("restore.copied")
                let options = try self.options(for: Origin(source))
                let notices =
                    try ExcludedPrefixes.notices(forFile: directory.stateDatabase)
                    + membershipNotices(votersOfSource: source.configuration.voters.count) + bumpNotices
                let state = try BackupFile.startCluster(in: directory, from: file, as: options)
                if isImport { try MarkerFile.newCluster.create(in: directory) }
                return Report(
                    directory: builder.path, backup: source, identity: options.identity, keysIndex: state.keysIndex,
                    bump: options.indexesSkipped, notices: notices)
            }, beforeRename: { Failpoint.hit("restore.before-rename") })
    }

    /// Only the copy is verified: it has every defect of the original, and it is the file that the member will use.
    private static func unpack(_ file: String, to path: String, isIntermediate: Bool) throws(StorageError)
        -> CopyManifest
    {
        do throws(StorageError) {
            // A file that is no backup at all is rejected before it is copied.
            try ReadOnlyOpen.validateBackupFile(file)
            _ = try BackupFile.readMetadata(file)
            return try BackupFile.unpack(file, to: path, isTemporary: isIntermediate, willBeSynced: true)
        } catch {
            guard !isIntermediate, case .corrupted(let file, let location, let reason) = error else { throw error }
            throw .corrupted(
                file: file, location: location,
                reason: "\(reason). If you have no other backup, etcliteutl salvage saves its keys")
        }
    }

    /// Warns of a restore that would split a cluster if it were repeated on each of its hosts.
    ///
    /// - Parameter votersOfSource: 0 if unknown, as for an etcd snapshot.
    func membershipNotices(votersOfSource: Int) -> [String] {
        guard !isMembershipExplicit, otherMembers.isEmpty, votersOfSource != 1 else { return [] }
        return [
            "this is the only member of the new cluster, whatever flags the server gets. The same command on other hosts makes "
                + "separate clusters; for one cluster of several members, restore each with --name and --initial-cluster"
        ]
    }

    /// Several members cannot use the clock, so an earlier restore may have had the same default.
    private var bumpNotices: [String] {
        guard !otherMembers.isEmpty, let clock = bumpTime.flatMap({ RevisionClock.revision(at: $0) }) else { return [] }
        return [
            "if the cluster has been restored since this backup was made, the default bump can repeat revisions; in that case, "
                + "restore every member with --bump-revision \(clock + TimelineEnds.bumpStep). Take that number from one host only"
        ]
    }

    /// The state from which a new cluster starts.
    struct Origin {
        /// For `Identity.origin`.
        let description: String
        /// Differs between any two states that are not interchangeable.
        let fingerprint: String
        let usedIDs: [UInt64]
        /// The lower and the higher of the v2 index and the v3 revision.
        let lowerCounter: UInt64
        let higherCounter: UInt64

        init(_ backup: CopyManifest) {
            description =
                "restored from a backup of member \(backup.member) of cluster \(backup.cluster) at index \(backup.applied.index)"
            fingerprint =
                "\(backup.cluster)/\(backup.member)/\(backup.stateHash)/\(backup.stateChecksum)/\(backup.applied.index)/"
                + "\(backup.applied.term)/\(backup.revision)/\(backup.keysIndex)"
            usedIDs = [backup.member.value, backup.cluster.value]
            lowerCounter = min(backup.keysIndex, UInt64(clamping: backup.revision))
            higherCounter = max(backup.keysIndex, UInt64(clamping: backup.revision))
        }

        /// A replayed state. Its fingerprint does not depend on which member's files were used.
        init(_ state: StateMetadata, of timeline: Timeline, description: String) {
            self.description = description
            fingerprint =
                "\(timeline)/\(state.hash.hex)/\(state.applied.index)/\(state.applied.term)/\(state.time)/"
                + "\(state.revisions.current)/\(state.revisions.compacted)/\(state.keysIndex)"
            usedIDs = [timeline.cluster.value]
            lowerCounter = min(state.keysIndex, UInt64(clamping: state.revisions.current))
            higherCounter = max(state.keysIndex, UInt64(clamping: state.revisions.current))
        }
    }

    /// Derives the members and IDs of the new cluster.
    func options(for origin: Origin) throws(StorageError) -> BackupFile.RestoreOptions {
        let name = name ?? "default"
        let peerURLs = peerURLs ?? ["http://localhost:2380"]
        let members = otherMembers.merging([name: peerURLs]) { $1 }.map { name, peerURLs in
            Member(id: MemberID(digest(of: origin, peerURLs).high), name: name, peerURLs: peerURLs.sorted())
        }
        let cluster = ClusterID(
            digest(of: origin, members.map { "\($0.name)=\($0.peerURLs.joined(separator: ","))" }).low)
        let newIDs = members.map(\.id.value) + [cluster.value]
        guard Set(newIDs).count == newIDs.count, Set(newIDs).isDisjoint(with: origin.usedIDs + [0]) else {
            throw .rejected(
                "this token produces a member or cluster ID that is already in use; choose another --initial-cluster-token"
            )
        }
        let identity = Identity(
            member: MemberID(digest(of: origin, peerURLs).high), cluster: cluster, origin: origin.description)
        var options = BackupFile.RestoreOptions(
            identity: identity, members: members, indexesSkipped: bump(from: origin))
        options.marksCompacted = marksCompacted
        options.mayDropAuth = mayDropAuth
        return options
    }

    private func bump(from origin: Origin) -> UInt64 {
        guard let bumpTime else { return max(indexBump, minRevision - min(minRevision, origin.lowerCounter)) }
        // Several members need equal bumps. A sole one gets no minimum, which would put it ahead of the clock, so that
        // the next restore would repeat its revisions.
        guard otherMembers.isEmpty, let clock = RevisionClock.revision(at: bumpTime), clock > origin.higherCounter
        else {
            return TimelineEnds.bumpStep
        }
        return clock - origin.lowerCounter
    }

    /// Returns a digest of everything that determines the initial state: the source, its contents, the options and the
    /// token.
    ///
    /// Restored members start with an empty log at the same index, so Raft assumes that their states are equal. Members
    /// whose states differ must therefore get different cluster IDs, so that they reject each other.
    private func digest(of origin: Origin, _ members: [String]) -> StateHash {
        var digest = StateHash()
        digest.add(
            TreePath(clean: Array("\(origin.fingerprint)/\(bump(from: origin))/\(marksCompacted)".utf8)),
            TreeNode(
                isDirectory: false, value: Array((members.sorted() + [token]).joined(separator: "\n").utf8), created: 0,
                modified: 0))
        return digest
    }

    /// Backs up a data directory into a new data directory for a new single-member cluster. A server may be running on
    /// the source.
    package static func backUp(
        _ directory: String, into path: String, walDirectory: String? = nil, progress: ProgressReport? = nil
    ) throws(StorageError) -> Report {
        let builder = try DirectoryBuilder(path)
        let file = builder.scratch + "/backup.db"
        var notices: [String] = []
        var isDoubtful: Bool = false
        _ = try Backup.make(
            of: directory, to: file, as: .intermediate, progress: progress, warn: { notices.append($0) },
            onDoubt: { isDoubtful = true })
        progress?("creating \(path)", 0, nil)
        var report = try asNewMember(walDirectory).run(file, with: builder, isIntermediate: true)
        report.notices += notices
        report.isDoubtful = isDoubtful
        return report
    }

    /// Backs up a remote server into a new data directory. `receive` writes the chunks and returns the state hash that
    /// the server announced.
    package static func backUp(
        into path: String, walDirectory: String? = nil, _ receive: (IncomingBackup) async throws -> String?
    ) async throws -> Report {
        let builder = try DirectoryBuilder(path)
        let file = builder.scratch + "/backup.db"
        let incoming = try IncomingBackup(to: file, as: .intermediate)
        let hash = try await receive(incoming)
        _ = try incoming.finish(stateHash: hash)
        return try asNewMember(walDirectory).run(file, with: builder, isIntermediate: true)
    }

    /// Matches the result of `etcdctl backup`: new random IDs, no name, and the default peer URL.
    private static func asNewMember(_ walDirectory: String?) -> Restore {
        var restore = Restore(name: "", peerURLs: ["http://localhost:2380"], token: randomToken())
        restore.walDirectory = walDirectory
        restore.isMembershipExplicit = true
        return restore
    }
}
