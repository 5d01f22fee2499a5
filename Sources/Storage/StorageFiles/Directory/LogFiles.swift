/// The files beside `log.db`, as far as both opening and moving the log must read them.
package enum LogFiles {
    package static let endMarkerBytes = 32

    package static func endMarkerPath(of log: String) -> String { log + ".end" }

    /// The bytes of the `LogEndMarker`; empty if there is none.
    package static func readEndMarker(of log: String) -> [UInt8] {
        if let files = FileSystem.simulated { return files.read(endMarkerPath(of: log), 0, endMarkerBytes) ?? [] }
        guard let bytes = FileOperations.readSmallFile(endMarkerPath(of: log)), bytes.count >= endMarkerBytes else { return [] }
        return Array(bytes.prefix(endMarkerBytes))
    }

    /// Inspects the WAL. Must run before SQLite first opens the file and rebuilds the WAL index, which may be the only way to
    /// tell a bit flip from a torn write.
    package static func frames(inWALOf path: String) throws(StorageError) -> (committed: Int, dropped: Int) {
        switch try WALFile.inspect(path + "-wal") {
        case .intact(let frames): return (frames, 0)
        case .torn(let frames, let dropped): return (frames, dropped)
        case .corrupted(let location, let reason):
            throw .corrupted(file: path + "-wal", location: location, reason: "\(reason); \(StorageError.corruptLogRemedy)")
        }
    }
}
