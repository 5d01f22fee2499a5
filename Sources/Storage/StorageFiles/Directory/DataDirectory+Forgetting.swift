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

    /// Lowers a record that is unreadable, or from databases which have been replaced. It would otherwise cover later commands.
    package func limitForgottenEntry(to logEnd: UInt64) throws(StorageError) {
        if forgottenEntry > logEnd { try FileOperations.replace(forgottenFile, with: "\(logEnd)\n") }
    }

    /// For a rebuilt directory of the same member, which would otherwise remove its base snapshots again.
    package func copyForgottenEntry(to other: DataDirectory) throws(StorageError) {
        if forgottenEntry > 0 { try FileOperations.replace(other.forgottenFile, with: "\(forgottenEntry)\n") }
    }

    /// The corrupt and foreign files, and what a killed repair of the log has left.
    package func setAsidePaths() throws(StorageError) -> [String] {
        let rejected = try FileOperations.list(history).filter { $0.hasSuffix(".rejected") || $0.hasSuffix(".rejected-journal") }
        let repairs = try FileOperations.list(logDirectory).filter { $0.hasPrefix("repair.scratch-") }
        return [CorruptionMarker(in: self).keptPath].filter { !FileOperations.isAbsent($0) }
            + rejected.map { history + "/" + $0 } + repairs.map { logDirectory + "/" + $0 }
    }

    /// Removes the `setAsidePaths`, and then records `entry`.
    package func finishForgetting(entry: UInt64) throws(StorageError) {
        for path in try setAsidePaths() { try FileOperations.removeTree(path) }
        for path in [history, logDirectory, member] where !FileOperations.isAbsent(path) { try FileOperations.synchronize(path) }
        Failpoint.hit("forget.before-record")
        try FileOperations.replace(forgottenFile, with: "\(entry)\n")
    }
}
