/// The simulator's replacement for the file system, used by `FileOperations` and `WALFile` when set. SQLite's files are replaced
/// by a separate VFS; both must show the same disk.
///
/// Operations that the simulator never uses are not replaced: the data directory lock, and inspection by the tools.
package struct FileSystem: Sendable {
    /// The file type and the size in bytes; nil if the path does not exist.
    package var stat: @Sendable (String) -> (kind: FileOperations.Kind, size: Int)?
    package var makeDirectory: @Sendable (String) -> Void
    /// The sorted file names in a directory.
    package var names: @Sendable (String) -> [String]
    /// These return false if the file does not exist or the disk fails.
    package var remove: @Sendable (String) -> Bool
    package var rename: @Sendable (String, String) -> Bool
    package var synchronize: @Sendable (String) -> Bool
    /// Takes path, offset and count. Returns fewer bytes at the end of the file, and nil if the file is missing.
    package var read: @Sendable (String, Int, Int) -> [UInt8]?
    /// Creates the file if it is missing.
    package var append: @Sendable (String, [UInt8]) -> Bool
    /// Writes at offset 0, creating the file if it is missing. Returns 0 or an `errno`.
    package var overwrite: @Sendable (String, [UInt8]) -> Int32
    /// The free space of the disk that holds the path; nil if unlimited.
    package var freeBytes: @Sendable (String) -> Int?
    /// The preallocated size of the log's WAL; must exceed 64 frames. A large WAL would never restart in a short run.
    package var logFrames = 2048

    package init(
        stat: @escaping @Sendable (String) -> (kind: FileOperations.Kind, size: Int)?,
        makeDirectory: @escaping @Sendable (String) -> Void, names: @escaping @Sendable (String) -> [String],
        remove: @escaping @Sendable (String) -> Bool, rename: @escaping @Sendable (String, String) -> Bool,
        synchronize: @escaping @Sendable (String) -> Bool, read: @escaping @Sendable (String, Int, Int) -> [UInt8]?,
        append: @escaping @Sendable (String, [UInt8]) -> Bool, overwrite: @escaping @Sendable (String, [UInt8]) -> Int32,
        freeBytes: @escaping @Sendable (String) -> Int?
    ) {
        self.stat = stat
        self.makeDirectory = makeDirectory
        self.names = names
        self.remove = remove
        self.rename = rename
        self.synchronize = synchronize
        self.read = read
        self.append = append
        self.overwrite = overwrite
        self.freeBytes = freeBytes
    }

    /// Nil selects the real file system.
    @TaskLocal package static var simulated: FileSystem?
}
