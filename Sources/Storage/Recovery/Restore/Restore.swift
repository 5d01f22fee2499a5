import FoundationEssentials
import Members
import Raft
import StateStore
import StateTransfer
import StorageFiles

/// Creates a data directory from a backup. The result is a member of a new cluster that has the keys of the old one.
///
/// Every way to restore ends in `startCluster`, which has the one rule for IDs, revisions and leases.
package struct Restore: Sendable {
    /// The member name. If nil, the name in the etcd data directory being imported, or else "default".
    package var name: String?
    /// The peer URLs. If nil, those in the etcd data directory being imported, or else `http://localhost:2380`.
    package var peerURLs: [String]?
    /// The peer URLs of the other members, by name. Every member must be restored from the same backup, with the same
    /// flags.
    package var otherMembers: [String: [String]]
    /// Only hosts with the same token vote together.
    package var token: String = "etcd-cluster"
    /// The exact amount to add to the v2 index and the v3 revision; 0 means that no write was lost. Nil continues from
    /// the `RevisionClock`.
    package var bump: UInt64?
    /// The highest revision or v2 index that is known to have been given out, apart from the restored state.
    package var knownEnd: UInt64 = 0
    /// The time of day, in nanoseconds since 1970 UTC.
    package var time: Int64 = Int64(Date().timeIntervalSince1970 * 1e9)
    /// Accepts a recording that lacks the users of its cluster; see `MissingUsers`.
    package var mayDropAuth: Bool = false
    /// Compacts the v3 history, as etcd's `--mark-compacted` does. Otherwise only the revisions that the bump skips are
    /// rejected.
    package var marksCompacted = false
    /// Accepts an etcd snapshot without verifying its SHA-256 digest, and data under a CORRUPT alarm.
    package var skipsDigest = false
    /// True if the operator specified the members of the new cluster. Required for the directory of a multi-member etcd
    /// cluster; for other sources, a notice says that the member is alone.
    package var isMembershipExplicit = false
    /// Requires `isMembershipExplicit` for a backup of several voters too.
    package var demandsMembership: Bool = false
    /// The directory for the Raft log (`--wal-dir`); nil keeps it in the data directory.
    package var walDirectory: String?
    /// The time from which v2 TTLs count in a converted or salvaged state, which has none of its own.
    var sourceTime: Int64 = 0
    /// The wait that a source directory still owes to the holders of the leases that its own restore has ended.
    var pendingHoldSeconds: Int64 = 0

    package init(name: String?, peerURLs: [String]?, otherMembers: [String: [String]] = [:], bump: UInt64?) {
        self.name = name
        self.peerURLs = peerURLs
        self.otherMembers = otherMembers
        self.bump = bump
    }

    package struct Report: Sendable {
        package let directory: String
        package let backup: CopyManifest
        package let member: NewMember
        /// Warnings for the operator.
        package var notices: [String] = []
        /// Whether the directory was made from a source that may lack acknowledged writes.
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
        // Only the operator can know that a member of several did not lag.
        let mayLag = outcome.memberCount > 1 && bump != 0
        let isDoubtful = outcome.isDoubtful || mayLag
        // Only a directory can show that it has every write. A snapshot is a backup like any other.
        if outcome.owner != nil, !isDoubtful { member.bump = bump ?? 0 }
        member.sourceTime = outcome.lastTime
        member.isMembershipExplicit = isMembershipExplicit || outcome.memberCount == 1
        member.name = name ?? outcome.name
        member.peerURLs = peerURLs ?? (outcome.peerURLs.isEmpty ? nil : outcome.peerURLs)
        var report = try member.restore(backup, with: builder, isIntermediate: true)
        report.isDoubtful = isDoubtful
        report.notices += outcome.notices + alarms.map { $0 + "; check the restored keys" }
        if mayLag {
            report.notices.append(
                "etcd's other members may have acknowledged writes without this one. If you know that it has them all, "
                    + "restore it with --bump-revision 0, which keeps revisions and leases; otherwise prefer --import-etcd"
            )
        }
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
                let voters = source.configuration.voters.count
                guard voters <= 1 || isMembershipExplicit || !demandsMembership else {
                    throw .rejected(
                        "\(file) is a backup of a cluster of \(voters) voters, and this command on each host would make "
                            + "separate clusters. For one cluster, add --name NAME --initial-cluster NAME=URL,... on each. "
                            + "For a cluster of one member, add --single-member")
                }
                let origin =
                    "restored from a backup of member \(source.member) of cluster \(source.cluster) at index \(source.applied.index)"
                let member = try startCluster(in: directory, from: file, of: source.cluster, origin: origin)
                return Report(
                    directory: builder.path, backup: source, member: member,
                    notices: membershipNotices(votersOfSource: voters) + member.notices)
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

    /// Backs up a data directory into a new data directory for a new single-member cluster. A server may be running on
    /// the source.
    package static func backUp(
        _ directory: String, into path: String, walDirectory: String? = nil, bump: UInt64? = nil,
        progress: ProgressReport? = nil
    ) throws(StorageError) -> Report {
        let builder = try DirectoryBuilder(path)
        let file = builder.scratch + "/backup.db"
        let doubt: Doubt = try Backup.make(of: directory, to: file, as: .intermediate, progress: progress).doubt
        progress?("creating \(path)", 0, nil)
        var member = asNewMember(walDirectory, bump)
        member.pendingHoldSeconds = try DataDirectory(path: directory).holdSeconds()
        var report = try member.run(file, with: builder, isIntermediate: true)
        report.notices += doubt.notices
        report.isDoubtful = doubt.isDoubtful
        return report
    }

    /// Backs up a remote server into a new data directory. `receive` writes the chunks and returns the state hash that
    /// the server announced.
    package static func backUp(
        into path: String, walDirectory: String? = nil, bump: UInt64? = nil,
        _ receive: (IncomingBackup) async throws -> String?
    ) async throws -> Report {
        let builder = try DirectoryBuilder(path)
        let file = builder.scratch + "/backup.db"
        let incoming = try IncomingBackup(to: file, as: .intermediate)
        let hash = try await receive(incoming)
        _ = try incoming.finish(stateHash: hash)
        return try asNewMember(walDirectory, bump).run(file, with: builder, isIntermediate: true)
    }

    /// Matches the result of `etcdctl backup`: new random IDs, no name, and the default peer URL.
    private static func asNewMember(_ walDirectory: String?, _ bump: UInt64?) -> Restore {
        var restore = Restore(name: "", peerURLs: ["http://localhost:2380"], bump: bump)
        restore.walDirectory = walDirectory
        restore.isMembershipExplicit = true
        return restore
    }
}
