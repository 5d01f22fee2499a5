import Storage

extension Restore {
    /// Backs up a data directory into a new data directory for a new single-member cluster. A server may be running on the
    /// source.
    package static func backUp(
        _ directory: String, into path: String, progress: ProgressReport? = nil
    ) throws(RecoveryError) -> Report {
        let staging = try StagingFile(nextTo: path)
        defer { staging.remove() }
        var notices: [String] = []
        _ = try Backup.make(
            of: directory, to: staging.path, progress: progress, onOmittedTail: { notices.append($0.omissionNotice) })
        progress?("creating \(path)", 0, nil)
        var report = try asNewMember().run(staging.path, into: path)
        report.notices += notices
        return report
    }

    /// Backs up a remote server into a new data directory. `receive` writes the chunks and returns the state hash that the server
    /// announced.
    package static func backUp(
        into path: String, _ receive: (IncomingBackup) async throws -> String?
    ) async throws -> Report {
        let staging = try StagingFile(nextTo: path)
        defer { staging.remove() }
        let incoming = try IncomingBackup(to: staging.path)
        defer { incoming.abandon() }
        let hash = try await receive(incoming)
        _ = try incoming.finish(stateHash: hash)
        return try asNewMember().run(staging.path, into: path)
    }

    /// Matches the result of `etcdctl backup`: new random IDs, no name, and the default peer URL.
    private static func asNewMember() -> Restore {
        Restore(name: "", peerURLs: ["http://localhost:2380"], token: randomToken())
    }
}

/// The intermediate backup file, which exists next to the new directory while that directory is built.
private struct StagingFile {
    let path: String

    init(nextTo directory: String) throws(RecoveryError) {
        let directory = DataDirectory(path: directory).path
        // Fail early, before the source is read.
        guard DirectoryBuilder.isAvailable(directory) else {
            throw .rejected("\(directory) exists and is not empty; choose another directory")
        }
        path = directory + ".backup-" + String(UInt64.random(in: 0...UInt64.max), radix: 16)
        let path = path
        try mappingStorageErrors { () throws(StorageError) in
            let parent = FileOperations.directoryOf(path)
            if !FileOperations.isDirectory(parent) { try FileOperations.makeDirectories(parent) }
        }
    }

    /// Best effort: a leftover file only wastes disk space.
    func remove() { try? FileOperations.remove(path) }
}
