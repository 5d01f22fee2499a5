import StorageFiles

extension Restore {
    /// Backs up a data directory into a new data directory for a new single-member cluster. A server may be running on the
    /// source.
    package static func backUp(
        _ directory: String, into path: String, walDirectory: String? = nil, progress: ProgressReport? = nil
    ) throws(StorageError) -> Report {
        let builder = try DirectoryBuilder(path)
        let file = builder.scratch + "/backup.db"
        var notices: [String] = []
        _ = try Backup.make(of: directory, to: file, progress: progress, warn: { notices.append($0) })
        progress?("creating \(path)", 0, nil)
        var report = try asNewMember(walDirectory).run(file, with: builder)
        report.notices += notices
        return report
    }

    /// Backs up a remote server into a new data directory. `receive` writes the chunks and returns the state hash that the server
    /// announced.
    package static func backUp(
        into path: String, walDirectory: String? = nil, _ receive: (IncomingBackup) async throws -> String?
    ) async throws -> Report {
        let builder = try DirectoryBuilder(path)
        let file = builder.scratch + "/backup.db"
        let incoming = try IncomingBackup(to: file)
        defer { incoming.abandon() }
        let hash = try await receive(incoming)
        _ = try incoming.finish(stateHash: hash)
        return try asNewMember(walDirectory).run(file, with: builder)
    }

    /// Matches the result of `etcdctl backup`: new random IDs, no name, and the default peer URL.
    private static func asNewMember(_ walDirectory: String?) -> Restore {
        var restore = Restore(name: "", peerURLs: ["http://localhost:2380"], token: randomToken())
        restore.walDirectory = walDirectory
        return restore
    }
}
