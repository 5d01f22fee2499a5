import StateStore
import StateTransfer
import StorageFiles

/// Makes segments and base snapshots readable by SQLite, and keeps the copies that this takes.
package protocol HistoryFileSource: Sendable {
    /// Whether the files must be fetched, so that one may be another file when it is opened again.
    var isRemote: Bool { get }
    func plainPath(of file: HistoryFile, in directory: String) throws(StorageError) -> String
}

extension HistoryFile {
    /// Runs `body` with the path of the plain SQLite file. Errors name this file, and not its copy.
    func read<Value>(
        in directory: String, from source: (any HistoryFileSource)?, _ body: (String) throws(StorageError) -> Value
    ) throws(StorageError) -> Value {
        let path: String = directory + "/" + name
        let scratch: ScratchDirectory? = source == nil && isCompressed ? try ScratchDirectory() : nil
        defer { withExtendedLifetime(scratch) {} }
        let plain: String = try source?.plainPath(of: self, in: directory) ?? scratch.map { $0.path + "/plain" } ?? path
        if scratch != nil { try Zstd.decompress(path, to: plain, CancellationToken()) }
        return try BackupFile.reportingErrors(path, inPlaceOf: plain) { () throws(StorageError) in try body(plain) }
    }
}
