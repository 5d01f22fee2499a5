import Codec
import FoundationEssentials
import Glibc
import GoCompat
import Raft
import Storage

/// The files of `--import-etcd`, which turns etcd's data directory into that of the same member in etclite.
///
///     <data-dir>/
///     ├── etcd-original/member/   etcd's files, unchanged
///     ├── member.import/          the new `member/`, until etcd's has been moved
///     └── member/
///         ├── import              this member's vote, and whether the import has finished
///         └── snap                a file in the place of etcd's directory, so that etcd fails to start
///
/// Every step can be repeated after a crash. See docs/architecture/import.md.
package final class InPlaceImport {
    private struct Record: Codable {
        var vote: ImportVote
        /// The directory of etcd's WAL: absolute, or relative to etcd's `member/`.
        let wal: String
        /// True once this member has had a Raft log. If that is lost later, etcd's outdated data must not take its place.
        var isFinished = false
    }

    private let directory: DataDirectory
    private var record: Record
    /// Holds the lock of etcd's database. Nil once the import has finished.
    private var etcd: EtcdImport?
    /// The members and the removed members after the last entry of etcd's log.
    private var members: [Member] = []

    package var vote: ImportVote { record.vote }
    package var isFinished: Bool { record.isFinished }

    /// Starts an import, or continues one. From then on, etcd cannot start on the directory. Changes nothing if it throws
    /// before that.
    ///
    /// - Parameters:
    ///   - isRequested: Whether a directory of etcd may be taken over.
    ///   - walDirectory: etcd's `--wal-dir`.
    /// - Returns: Nil if the directory has nothing to do with an import.
    package static func open(_ directory: DataDirectory, isRequested: Bool, walDirectory: String?) throws(StorageError)
        -> InPlaceImport?
    {
        if EtcdImport.isEtcdData(directory.path) {
            return isRequested ? try InPlaceImport(takingOver: directory, walDirectory: walDirectory) : nil
        }
        if FileOperations.exists(directory.importingMember + "/import"), !FileOperations.exists(directory.member) {
            try FileOperations.rename(directory.importingMember, to: directory.member)
        }
        return FileOperations.exists(directory.importRecord) ? try InPlaceImport(resuming: directory) : nil
    }

    private init(takingOver directory: DataDirectory, walDirectory: String?) throws(StorageError) {
        self.directory = directory
        let kept = directory.etcdOriginal + "/member"
        guard FileOperations.kind(kept) == nil else {
            throw .rejected("\(kept) is left from an earlier import; move it out of \(directory.path), and start again")
        }
        guard !directory.isInitialised else {
            throw .rejected(
                "\(directory.member) holds files of both etcd and etclite; move the outdated ones away, and start again")
        }
        let wal = walDirectory ?? directory.member + "/wal"
        guard FileOperations.isDirectory(wal) else {
            throw .rejected("etcd's WAL is not in \(wal); start with the same --wal-dir as etcd")
        }
        let etcd = try EtcdImport(directory.path, skipsDigest: false, walDirectory: wal)
        let (vote, systemKeys) = try etcd.survey()
        let (member, resolved) = (FileOperations.resolved(directory.member) + "/", FileOperations.resolved(wal))
        record = Record(vote: vote, wal: resolved.hasPrefix(member) ? String(resolved.dropFirst(member.count)) : resolved)
        (self.etcd, members) = (etcd, systemKeys.members + systemKeys.removedMembers)
        guard FileOperations.kind(directory.member) == .directory, FileOperations.sharesDisk(directory.member, directory.path)
        else {
            throw .rejected(
                "\(directory.member) is a link or a mount point, so etcd's files cannot be set aside; make it a plain directory "
                    + "in --data-dir, and start again")
        }
        if let walDirectory { try WALDirectory(path: walDirectory).requireVacant(for: directory) }
        try requireSpace()

        try FileOperations.makeDurableDirectory(directory.importingMember)
        FileOperations.copyPermissions(from: directory.member, to: directory.importingMember)
        try FileOperations.replace(directory.importingMember + "/snap", with: Self.explanation)
        try Self.write(record, to: directory.importingMember + "/import")
        try FileOperations.makeDurableDirectory(directory.etcdOriginal)
        Failpoint.hit("import.prepared")
        try FileOperations.rename(directory.member, to: kept)
        Failpoint.hit("import.set-aside")
        try FileOperations.rename(directory.importingMember, to: directory.member)
    }

    private static let explanation =
        "This data directory belongs to etclite. This file keeps etcd from starting on it.\n"
        + "etcd's data from before the import is in ../etcd-original/member.\n"

    private init(resuming directory: DataDirectory) throws(StorageError) {
        self.directory = directory
        let text = FileOperations.readSystemFile(directory.importRecord) ?? ""
        guard let record = try? CheckedJSON.decode(Record.self, from: text.utf8) else {
            throw .rejected(
                "\(directory.importRecord) is unreadable or damaged; check its owner. It may be removed if this member has served "
                    + "clients since the import; otherwise replace the member")
        }
        self.record = record
    }

    /// The converted state exists twice for a moment, as a backup and as the state database.
    private func requireSpace() throws(StorageError) {
        let snapshots = directory.member + "/snap"
        let latest = FileOperations.names(in: snapshots).last { $0.hasSuffix(".snap") }
        let bytes = ["db", latest].compactMap { $0.flatMap { FileOperations.size(snapshots + "/" + $0) } }.reduce(0, +)
        let needed = 2 * (bytes >> 20) + 32
        guard let free = FileOperations.freeBytes(directory.path).map({ $0 >> 20 }), free < needed else { return }
        throw .rejected(
            "the import needs \(needed) MiB of free space in \(directory.path), which has \(free) MiB; free some space, or "
                + "start etcd again and shrink its database with etcdctl compact and etcdctl defrag")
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
        (self.etcd, members) = (etcd, systemKeys.members + systemKeys.removedMembers)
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

    /// Creates the member's databases. The source converts etcd's data. Any other member gets an empty log, so that it receives
    /// the source's state as a Raft snapshot.
    ///
    /// - Parameter clusterVersion: The initial cluster version. Without one, it would be the lowest until all members run, and some
    ///   clients choose their API by it.
    /// - Returns: Warnings for the operator.
    package func finish(from source: ImportVote.Source, clusterVersion: String?) throws(StorageError) -> [String] {
        let identity = Identity(
            member: MemberID(vote.member), cluster: MemberID(vote.cluster), origin: "imported from etcd at index \(source.index)")
        var notices: [String] = []
        try directory.prepareNewLog()
        if source.member == vote.member {
            notices = try convert(as: identity, source, clusterVersion)
        } else {
            try LogStore.join(directory.log, identity: identity)
        }
        Failpoint.hit("import.logged")
        try markFinished()
        return notices
    }

    private func convert(as identity: Identity, _ source: ImportVote.Source, _ clusterVersion: String?) throws(StorageError)
        -> [String]
    {
        guard var etcd else { preconditionFailure("the import was not resumed") }
        for suffix in ["", "-wal", "-shm", "-journal", "-checkpoint"] {
            try FileOperations.remove(directory.stateDatabase + suffix)
        }
        etcd.electedTerm = Term(source.term)
        let backup = directory.transfer + "/etcd.db"
        defer { try? FileOperations.remove(backup) }
        let notices = try etcd.write(to: backup).notices
        var members = members
        for position in members.indices {
            let isKept = source.members.contains { $0.id == members[position].id.value }
            if !isKept { members[position].isRemoved = true }
            if members[position].id == identity.member { members[position].isLearner = false }
        }
        var options = BackupFile.RestoreOptions(identity: identity, members: members)
        options.clusterVersion = clusterVersion
        _ = try BackupFile.restore(backup, into: directory, as: options)
        return notices
    }

    private func markFinished() throws(StorageError) {
        try FileOperations.synchronize(FileOperations.directoryOf(directory.log))
        record.isFinished = true
        try Self.write(record, to: directory.importRecord)
        etcd = nil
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
