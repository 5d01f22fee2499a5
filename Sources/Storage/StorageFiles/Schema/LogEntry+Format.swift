import Codec
import Members

extension LogEntry {
    /// Throws `rejected` if the entry finalizes an upgrade beyond this program.
    package func requireSupportedFormat() throws(StorageError) {
        guard let format = payload.unsupportedFormat else { return }
        throw .rejected("log index \(index) raises the cluster to format \(format): \(FormatVersion.advice)")
    }
}
