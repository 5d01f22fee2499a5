import SQLite

/// The files that only `etclitectl forget` removes, and the record that this member has done so.
extension DataDirectory {
    private var forgottenFile: String { member + "/forgotten" }

    /// The last `Forgetting.entry` that this member has carried out; 0 if none. An unreadable record gives the largest
    /// number, because repeating an old command would remove later files that nobody has agreed to lose.
    ///
    /// It is not in `tree.db`, because a healing would lose it, and the files which that sets aside would go at once.
    package var forgottenEntry: UInt64 {
        if FileOperations.isAbsent(forgottenFile) { return 0 }
        return FileOperations.readSystemFile(forgottenFile).flatMap { UInt64($0.filter { !$0.isWhitespace }) } ?? .max
    }

    /// Lowers a record that is unreadable, or from databases which have been replaced. It would otherwise cover later
    /// commands.
    package func limitForgottenEntry(to logEnd: UInt64) throws(StorageError) {
        if forgottenEntry > logEnd { try FileOperations.replace(forgottenFile, with: "\(logEnd)\n") }
    }

    /// For a rebuilt directory of the same member, which would otherwise remove its base snapshots again.
    package func copyForgottenEntry(to other: DataDirectory) throws(StorageError) {
        if forgottenEntry > 0 { try FileOperations.replace(other.forgottenFile, with: "\(forgottenEntry)\n") }
    }

    /// The corrupt and foreign files, and what a killed repair of the log has left.
    package func setAsidePaths() throws(StorageError) -> [String] {
        let rejected = try FileOperations.list(history).filter {
            $0.hasSuffix(".rejected") || $0.hasSuffix(".rejected-journal")
        }
        let repairs = try FileOperations.list(logDirectory).filter { $0.hasPrefix("repair.scratch-") }
        return [CorruptionMarker(in: self).keptPath].filter { !FileOperations.isAbsent($0) }
            + rejected.map { history + "/" + $0 } + repairs.map { logDirectory + "/" + $0 }
    }

    /// Removes the `setAsidePaths`, and then records `entry`.
    package func finishForgetting(entry: UInt64) throws(StorageError) {
        for path in try setAsidePaths() { try FileOperations.removeTree(path) }
        for path in [history, logDirectory, member] where !FileOperations.isAbsent(path) {
            try FileOperations.synchronize(path)
        }
        Failpoint.hit("forget.before-record")
        try FileOperations.replace(forgottenFile, with: "\(entry)\n")
    }

    /// Describes what lies beside the member's own files, such as the files of an imported etcd. `forget` leaves it
    /// alone.
    package func foreignFiles() throws(StorageError) -> [String] {
        func entries(_ directory: String) throws(StorageError) -> [String] {
            try FileOperations.list(directory).filter { !$0.hasPrefix("log.db") && $0 != "lost+found" }.map {
                directory + "/" + $0
            }
            .filter { entry in ![path, member, logDirectory].contains { FileOperations.isSame($0, entry) } }
        }
        var found = try entries(path).map { $0 == etcdOriginal ? "etcd's files in \($0)" : $0 }
        for directory in Set([logDirectory, importedWAL ?? logDirectory]).subtracting([member]).sorted() {
            // A directory that cannot be listed may have files too.
            if (try? entries(directory))?.isEmpty != true {
                found.append("the files in \(directory) other than log.db*")
            }
        }
        return found
    }

    /// etcd's `--wal-dir`, which the member's own need no longer be. A relative path lies within `etcd-original`.
    private var importedWAL: String? {
        guard let record = FileOperations.readSystemFile(importRecord),
            let connection = try? Connection(":memory:", as: .scratch)
        else { return nil }
        defer { connection.close() }
        guard let query = try? connection.prepare("SELECT json_extract(?, '$.wal')") else { return nil }
        defer { query.reset() }
        guard (try? query.bind(1, text: Array(record.utf8))) != nil, (try? query.step()) == true else { return nil }
        return query.text(0).hasPrefix("/") ? query.text(0) : nil
    }
}
