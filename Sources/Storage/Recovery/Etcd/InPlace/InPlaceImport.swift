import EtcdFormats
import FoundationEssentials
import Glibc
import GoCompat
import Members
import Raft
import RaftLog
import StateStore
import StateTransfer
import StorageFiles

/// The files of `--import-etcd`, which turns etcd's data directory into that of the same member in etclite.
///
///     <data-dir>/
///     ├── etcd-original/member/   etcd's files, unchanged
///     ├── member.import/          the new `member/`, until etcd's has been moved
///     └── member/
///         ├── import              this member's vote, and whether the import has finished
///         ├── import.db           etcd's data as a backup, until the import has finished
///         └── snap/db             keeps etcd from starting (`EtcdMarker`)
///
/// Every step can be repeated after a crash. See docs/architecture/import.md.
package final class InPlaceImport {
    private struct Record: Codable {
        var vote: ImportVote
        /// The directory of etcd's WAL: absolute, or relative to etcd's `member/`.
        let wal: String
        /// True once this member has had a Raft log. If that is lost later, etcd's outdated data must not take its
        /// place.
        var isFinished = false
    }

    private let directory: DataDirectory
    private var record: Record
    /// Holds the lock of etcd's database. Nil once the import has finished.
    private var etcd: EtcdImport?
    /// The members and the removed members after the last entry of etcd's log.
    private var members: [Member] = []
    private var hashes = RevisionHashes()
    private var notices: [String] = []

    package var vote: ImportVote { record.vote }
    package var isFinished: Bool { record.isFinished }

    /// Starts an import, or continues one. etcd's files stay in place until `takeOver`.
    ///
    /// - Parameters:
    ///   - isRequested: Whether a directory of etcd may be taken over.
    ///   - walDirectory: etcd's `--wal-dir`.
    /// - Returns: Nil if the directory has nothing to do with an import.
    package static func open(_ directory: DataDirectory, isRequested: Bool, walDirectory: String?) throws(StorageError)
        -> InPlaceImport?
    {
        if EtcdImport.isEtcdData(directory.path) {
            guard isRequested else { return nil }
            let files = try InPlaceImport(surveying: directory, walDirectory: walDirectory)
            // This is the last moment at which a lack of space leaves etcd able to start.
            let site = ImportSite(directory, walDirectory: walDirectory)
            guard let problem = site.spaceProblem(converted: site.convertedBytes) else { return files }
            files.abandon()
            throw problem
        }
        if FileOperations.exists(directory.importingMember + "/import"), !FileOperations.exists(directory.member) {
            try FileOperations.rename(directory.importingMember, to: directory.member)
        }
        return FileOperations.exists(directory.importRecord) ? try InPlaceImport(resuming: directory) : nil
    }

    init(surveying directory: DataDirectory, walDirectory: String?) throws(StorageError) {
        self.directory = directory
        let site = ImportSite(directory, walDirectory: walDirectory)
        if let problem = site.problems.first { throw problem }
        let wal = site.wal
        let etcd = try EtcdImport(directory.path, skipsDigest: false, walDirectory: wal)
        let (vote, systemKeys) = try etcd.survey()
        let member = FileOperations.resolved(directory.member) + "/"
        let resolved = FileOperations.resolved(wal)
        record = Record(
            vote: vote, wal: resolved.hasPrefix(member) ? String(resolved.dropFirst(member.count)) : resolved)
        self.etcd = etcd
        members = systemKeys.members + systemKeys.removedMembers
        record.vote.isBinding = false
        abandon()
        if let problem = site.spaceProblem() { throw problem }
        do throws(StorageError) {
            try FileOperations.makeDurableDirectory(directory.importingMember)
            FileOperations.copyPermissions(from: directory.member, to: directory.importingMember)
            record.vote.contents = try convert(etcd, in: directory.importingMember)
        } catch {
            abandon()
            throw error
        }
    }

    /// Converts etcd's data as if this member were the source. Only a conversion finds everything that can reject one.
    private func convert(_ etcd: EtcdImport, in member: String) throws(StorageError) -> ImportVote.Contents {
        for name in FileOperations.names(in: member) where name.hasPrefix(Self.backupName) {
            try FileOperations.removeTree(member + "/" + name)
        }
        var etcd = etcd
        etcd.commitsWholeLog = true
        let outcome = try etcd.write(to: member + "/" + Self.backupName)
        notices = outcome.notices
        if let database = etcd.database {
            hashes = try database.revisionHashes()
        }
        return ImportVote.Contents(
            compacted: hashes.compacted, revision: hashes.latest, endHash: outcome.endHash,
            corruptMembers: outcome.corruptMembers
        )
    }

    static let backupName = "import.db"
    /// Bounds the hashes that other members can make this one publish.
    private static let maxSums = 256

    /// Returns this member's vote with the hashes that the others need to compare their data with it.
    package func vote(answering others: [ImportVote]) -> ImportVote {
        var answer = record.vote
        for revision in ([answer] + others).flatMap({ [$0.contents.compacted, $0.contents.revision] })
        where answer.contents.sums[revision] == nil && answer.contents.sums.count < Self.maxSums {
            answer.contents.sums[revision] = hashes.sums(at: revision)
        }
        return answer
    }

    /// Removes what an import has written, unless etcd's files have moved. All of it is derived from them.
    package func abandon() {
        if directory.holdsEtcdFiles { try? FileOperations.removeTree(directory.importingMember) }
    }

    /// Sets etcd's files aside. From then on etcd cannot start on the directory, which makes the vote binding.
    package func takeOver(with vote: ImportVote) throws(StorageError) {
        record.vote = vote
        record.vote.isBinding = true
        try EtcdMarker.create(in: directory.importingMember)
        try Self.write(record, to: directory.importingMember + "/import")
        try FileOperations.makeDurableDirectory(directory.etcdOriginal)
        Failpoint.hit("import.prepared")
        try FileOperations.rename(directory.member, to: directory.etcdOriginal + "/member")
        Failpoint.hit("import.set-aside")
        try FileOperations.rename(directory.importingMember, to: directory.member)
    }

    private init(resuming directory: DataDirectory) throws(StorageError) {
        self.directory = directory
        let text = FileOperations.readSystemFile(directory.importRecord) ?? ""
        guard let record = try? CheckedJSON.decode(Record.self, from: text.utf8) else {
            throw .rejected(
                "\(directory.importRecord) is unreadable or corrupt; check its owner. It may be removed if this member has served "
                    + "clients since the import; otherwise replace the member")
        }
        self.record = record
    }

    /// Prepares an unfinished import for the election. Call this under the lock of the data directory.
    package func resume() throws(StorageError) {
        guard !record.isFinished, etcd == nil else { return }
        if try LogStore.hasIdentity(directory.log) { return try markFinished() }
        let wal = record.wal.hasPrefix("/") ? record.wal : directory.etcdOriginal + "/member/" + record.wal
        let etcd = try EtcdImport(directory.etcdOriginal, skipsDigest: false, walDirectory: wal)
        let (found, systemKeys) = try etcd.survey()
        guard found.log == vote.log, found.member == vote.member else {
            throw .rejected("etcd's files in \(directory.etcdOriginal) changed during the import; \(wayBack)")
        }
        try removeStateDatabase()
        _ = try convert(etcd, in: directory.member)
        self.etcd = etcd
        members = systemKeys.members + systemKeys.removedMembers
    }

    /// The remedy for an import that cannot finish.
    package var wayBack: String {
        "to undo the import, stop all members, and on each that has begun it, replace \(directory.member) with "
            + "\(directory.etcdOriginal)/member"
    }

    /// Makes a new vote durable.
    package func store(_ vote: ImportVote) throws(StorageError) {
        var record = record
        record.vote = vote
        try Self.write(record, to: directory.importRecord)
        self.record = record
        Failpoint.hit("import.voted")
    }

    /// Creates the member's databases. The source restores its converted data. Any other member gets an empty log, so
    /// that it receives the source's state as a Raft snapshot.
    ///
    /// - Parameter clusterVersion: The initial cluster version. Without one, it would be the lowest until all members
    ///   run, and some clients choose their API by it.
    /// - Returns: Warnings for the operator.
    package func finish(from source: ImportVote.Source, clusterVersion: String?) throws(StorageError) -> [String] {
        let identity = Identity(
            member: MemberID(vote.member), cluster: ClusterID(vote.cluster),
            origin: "imported from etcd at index \(source.index)"
        )
        try directory.prepareNewLog()
        if source.member == vote.member {
            try restore(as: identity, source, clusterVersion)
        } else {
            try LogStore.join(directory.log, identity: identity)
        }
        Failpoint.hit("import.logged")
        try markFinished()
        return notices
    }

    /// Without a log, a state database is the remains of an interrupted `finish`.
    private func removeStateDatabase() throws(StorageError) {
        for suffix in FileOperations.databaseSuffixes + ["-checkpoint"] {
            try FileOperations.remove(directory.stateDatabase + suffix)
        }
    }

    private func restore(as identity: Identity, _ source: ImportVote.Source, _ clusterVersion: String?)
        throws(StorageError)
    {
        var members = members
        for position in members.indices {
            let isKept = source.members.contains { $0.id == members[position].id.value }
            if !isKept { members[position].isRemoved = true }
            if members[position].id == identity.member { members[position].isLearner = false }
        }
        var start = ClusterStart(identity: identity, members: members)
        start.clusterVersion = clusterVersion
        start.minTerm = Term(source.term)
        let file = directory.member + "/" + Self.backupName
        _ = try BackupFile.unpack(file, to: directory.stateDatabase, willBeSynced: true)
        Failpoint.hit("restore.copied")
        _ = try ClusterStart.detach(directory.stateDatabase, from: file)
        try start.write(in: directory, log: directory.log)
    }

    private func markFinished() throws(StorageError) {
        try FileOperations.synchronize(FileOperations.directoryOf(directory.log))
        try FileOperations.remove(directory.member + "/" + Self.backupName)
        record.isFinished = true
        try Self.write(record, to: directory.importRecord)
        etcd = nil
        hashes = RevisionHashes()
    }

    /// Whether this member has received none of the source's state yet.
    package var lacksState: Bool {
        guard vote.source?.member != vote.member else { return false }
        guard FileOperations.exists(directory.stateDatabase) else { return true }
        guard let reader = try? StateReader(path: directory.stateDatabase, as: .reader) else { return false }
        defer { reader.close() }
        return (try? reader.state().applied.index) == 0
    }

    private static func write(_ record: Record, to path: String) throws(StorageError) {
        guard let json = try? JSONEncoder().encode(record) else { throw .failed("cannot encode \(path)") }
        try FileOperations.replace(path, with: String(decoding: json, as: UTF8.self) + "\n")
    }
}
