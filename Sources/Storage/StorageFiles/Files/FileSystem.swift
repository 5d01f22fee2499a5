/// The simulator's replacement for the file system, used by `FileOperations` and `WALFile` when set. SQLite's files are
/// replaced by a separate VFS; both must show the same disk.
///
/// Operations that the simulator never uses are not replaced: the data directory lock, and inspection by the tools.
package protocol SimulatedFileSystem: Sendable {
    /// The file type and the size in bytes; nil if the path does not exist.
    func stat(_ path: String) -> (kind: FileOperations.Kind, size: Int)?
    func makeDirectory(_ path: String)
    /// The sorted file names in a directory.
    func names(_ directory: String) -> [String]
    /// These return false if the file does not exist or the disk fails.
    func remove(_ path: String) -> Bool
    func rename(_ old: String, _ new: String) -> Bool
    func synchronize(_ path: String) -> Bool
    /// Returns fewer bytes at the end of the file, and nil if the file is missing.
    func read(_ path: String, _ offset: Int, _ count: Int) -> [UInt8]?
    /// Creates the file if it is missing.
    func append(_ path: String, _ bytes: [UInt8]) -> Bool
    /// Writes at offset 0, creating the file if it is missing. Returns 0 or an `errno`.
    func overwrite(_ path: String, _ bytes: [UInt8]) -> Int32
    /// The free space of the disk that holds the path; nil if unlimited.
    func freeBytes(_ path: String) -> Int?
    /// The preallocated size of the log's WAL; must exceed 64 frames. A large WAL would never restart in a short run.
    var logFrames: Int { get }
}

package enum FileSystem {
    /// Nil selects the real file system.
    @TaskLocal package static var simulated: (any SimulatedFileSystem)?
}
