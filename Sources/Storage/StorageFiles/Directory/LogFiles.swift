import Glibc

/// The files beside `log.db`, as far as both opening and moving the log must read them.
package enum LogFiles {
    package static let endMarkerBytes = 32

    package static func endMarkerPath(of log: String) -> String { log + ".end" }
    package static func commitMarkerPath(of log: String) -> String { log + ".commit" }

    /// The bytes of the `LogEndMarker`; empty if there is none.
    package static func readEndMarker(of log: String) throws(StorageError) -> [UInt8] {
        if let files = FileSystem.simulated { return files.read(endMarkerPath(of: log), 0, endMarkerBytes) ?? [] }
        let path = endMarkerPath(of: log)
        // An operator's `touch` may have left an empty file of another user.
        if FileOperations.isAbsent(path) || FileOperations.size(path) == 0 { return [] }
        guard let bytes = FileOperations.readSmallFile(path) else {
            throw .failed("cannot read \(path): \(FileOperations.errorText(errno))")
        }
        return bytes.count < endMarkerBytes ? [] : Array(bytes.prefix(endMarkerBytes))
    }

    /// Inspects the WAL. Must run before SQLite first opens the file and rebuilds the WAL index, which may be the only
    /// way to tell a bit flip from a torn write.
    package static func frames(inWALOf path: String) throws(StorageError) -> (committed: Int, dropped: Int) {
        switch try WALFile.inspect(path + "-wal") {
        case .intact(let frames): return (frames, 0)
        case .torn(let frames, let dropped): return (frames, dropped)
        case .corrupted(let location, let reason):
            throw .corrupted(
                file: path + "-wal", location: location, reason: "\(reason); \(StorageError.corruptLogRemedy)")
        }
    }
}
