import Codec

/// A format in which the Snapshot call sends a backup, other than etclite's own.
package protocol SnapshotFormat: Sendable {
    /// Converts a backup. Blocks, and so runs on a thread of its own. The caller closes the result.
    func convert(_ backup: CopySource, isCancelled: @Sendable () -> Bool) -> Result<CopySource, SnapshotConversionError>
}

/// The reason why a conversion failed, for the client.
package struct SnapshotConversionError: Error {
    let message: String

    package init(_ message: String) { self.message = message }
}
