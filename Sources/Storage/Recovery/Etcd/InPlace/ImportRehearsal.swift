import EtcdFormats
import Glibc
import StorageFiles

/// A real import of a temporary copy of etcd's files, which are only read, and may belong to a running etcd.
package struct ImportRehearsal {
    package enum Outcome {
        case imported(ImportRehearsal)
        /// The reason names etcd's files, not their copies.
        case rejected(String)
    }

    package let vote: ImportVote
    /// Warnings for the operator.
    package let notices: [String]
    /// The time to read and convert etcd's files, which every member spends.
    package let conversion: Duration
    /// The time to verify the result and make it the state database.
    package let installation: Duration
    package let stateBytes: Int

    /// A copy can catch etcd halfway through a record, or while it removes a file. Only a rejection that repeats is the
    /// data's.
    private static let maxAttempts = 3
    /// Left free for the running etcd, which may share the disk.
    private static let reserveMiB = 256

    /// - Throws: If the rehearsal itself failed, which says nothing about the import.
    package static func run(at site: ImportSite) throws(StorageError) -> Outcome {
        for _ in 1..<maxAttempts {
            if case .imported(let rehearsal) = try? attempt(at: site) { return .imported(rehearsal) }
        }
        return try attempt(at: site)
    }

    private static func attempt(at site: ImportSite) throws(StorageError) -> Outcome {
        let scratch = try ScratchDirectory()
        defer { withExtendedLifetime(scratch) {} }
        let copy = ImportSite(DataDirectory(path: scratch.path), walDirectory: nil)
        let files = [site.snapshots, site.wal].flatMap { parent in
            FileOperations.names(in: parent).map { parent + "/" + $0 }
        }
        let copiedMiB = files.compactMap(FileOperations.size).reduce(0, +) >> 20
        let freeMiB = copy.freeMiB
        func requireSpace(converted: Int) throws(StorageError) {
            let needed = copiedMiB + site.neededMiB(converted: converted) + reserveMiB
            guard let freeMiB, freeMiB < needed else { return }
            throw .diskFull(
                "the dry run needs \(needed) MiB in \(FileOperations.directoryOf(scratch.path)), which has \(freeMiB) MiB; "
                    + "set TMPDIR to a directory with more space")
        }
        try requireSpace(converted: 0)
        do throws(StorageError) {
            // In this order, each part is at least as recent as the one before, as after a crash.
            try copyFiles(endingIn: ".snap", from: site.snapshots, to: copy.snapshots)
            try copyDatabase(site.snapshots + "/db", to: copy.snapshots + "/db")
            try copyFiles(endingIn: ".snap.db", from: site.snapshots, to: copy.snapshots)
            try copyFiles(endingIn: ".wal", from: site.wal, to: copy.wal)
            let start = ContinuousClock.now
            let converted = try InPlaceImport(surveying: copy.directory, walDirectory: nil)
            try requireSpace(converted: copy.convertedBytes)
            return .imported(try ImportRehearsal(finishing: converted, at: copy, startedAt: start))
        } catch {
            if error.isIOFailure { throw error }
            return .rejected(
                "\(error)".replacing(copy.wal, with: site.wal).replacing(scratch.path, with: site.directory.path))
        }
    }

    private init(finishing files: InPlaceImport, at site: ImportSite, startedAt start: ContinuousClock.Instant)
        throws(StorageError)
    {
        vote = files.vote
        conversion = start.duration(to: .now)
        stateBytes = site.convertedBytes
        var elected = files.vote
        elected.force()
        guard let source = elected.source else { preconditionFailure("a forced vote has a source") }
        try files.takeOver(with: elected)
        notices = try files.finish(from: source, clusterVersion: nil)
        installation = start.duration(to: .now) - conversion
    }

    private static func copyFiles(endingIn suffix: String, from source: String, to target: String) throws(StorageError)
    {
        try FileOperations.makeDirectories(target)
        for name in try FileOperations.list(source) where name.hasSuffix(suffix) {
            try FileOperations.requireFile(source + "/" + name, followLinks: true)
            try FileOperations.copy(source + "/" + name, to: target + "/" + name)
        }
    }

    private static func copyDatabase(_ source: String, to target: String) throws(StorageError) {
        guard FileOperations.exists(source) else { return }
        try FileOperations.requireFile(source, followLinks: true)
        let descriptor = open(target, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw FileOperations.makeError("cannot create \(target)", errno) }
        defer { close(descriptor) }
        var copy = try LiveBoltCopy(source)
        while let bytes = try copy.next() {
            try FileOperations.writeAll(bytes[...], to: descriptor, name: target)
        }
        let (end, beginning) = copy.finish()
        try FileOperations.writeAll(end[...], to: descriptor, name: target)
        lseek(descriptor, 0, SEEK_SET)
        try FileOperations.writeAll(beginning[...], to: descriptor, name: target)
    }
}
