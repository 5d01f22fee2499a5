/// The files that a restore leaves for the member's first start. See docs/architecture/restore.md.
extension DataDirectory {
    /// The log of one of several restored hosts, until they have agreed on their IDs. It is for the offline tools.
    /// Without a `log.db`, no release can start the member under an identity that the others do not share.
    package var provisionalLog: String { member + "/" + Self.provisionalLogName }
    package static let provisionalLogName: String = "provisional.db"

    package var awaitsAgreement: Bool { FileOperations.exists(provisionalLog) }

    /// The host's `RestoreVote`. A member keeps it for good, because another host may start much later.
    package var restoreRecord: String { member + "/restore" }

    private var holdFile: String { member + "/hold" }

    /// The time for which the member must wait before it serves, because its restore has ended leases that clients may
    /// still count on.
    package func holdSeconds() throws(StorageError) -> Int64 {
        guard !FileOperations.isAbsent(holdFile) else { return 0 }
        guard let text = FileOperations.readSystemFile(holdFile), let seconds = UInt8(text.prefix { $0 != "\n" }) else {
            throw .rejected("\(holdFile) is unreadable or corrupt; check its owner, or wait a minute and remove it")
        }
        return Int64(seconds)
    }

    package func setHold(seconds: Int64) throws(StorageError) {
        if seconds > 0 { return try FileOperations.replace(holdFile, with: "\(seconds)\n") }
        try FileOperations.remove(holdFile)
    }

    /// For a copy that keeps the member's identity.
    func copyRestoreFiles(to copy: DataDirectory) throws(StorageError) {
        try copy.setHold(seconds: holdSeconds())
        if FileOperations.exists(restoreRecord) { try FileOperations.copy(restoreRecord, to: copy.restoreRecord) }
    }
}
