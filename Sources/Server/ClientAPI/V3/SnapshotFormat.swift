/// A format in which the Snapshot call sends a backup, other than etclite's own.
package protocol SnapshotFormat: Sendable {
    /// Converts the backup at a path. Blocks, and so runs on a thread of its own.
    func convert(_ backup: String, isCancelled: @Sendable () -> Bool) -> Result<ConvertedSnapshot, SnapshotConversionError>
}

/// An open file with a converted backup. The receiver closes it.
package struct ConvertedSnapshot: Sendable {
    let descriptor: Int32
    let size: UInt64

    package init(descriptor: Int32, size: UInt64) { (self.descriptor, self.size) = (descriptor, size) }
}

/// The reason why a conversion failed, for the client.
package struct SnapshotConversionError: Error {
    let message: String

    package init(_ message: String) { self.message = message }
}
