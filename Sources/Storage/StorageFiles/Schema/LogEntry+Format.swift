import Codec

extension LogEntry {
    /// Throws `newerFormat` if the entry finalizes an upgrade beyond this program.
    package func requireSupportedFormat() throws(StorageError) {
        guard let format = payload.unsupportedFormat else { return }
        throw .newerFormat("log index \(index) raises the cluster to format \(format)")
    }
}
