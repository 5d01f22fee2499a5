import StateStore
import StorageFiles

/// The simulated disk, with reports of the files that enter and leave the archive.
///
/// `@unchecked Sendable`: a simulation has one thread.
final class ObservedFiles: SimulatedFileSystem, @unchecked Sendable {
    /// Both stores give a file its name by renaming it.
    var didStore: (_ path: String) -> Void = { _ in }
    var didRemove: (_ path: String) -> Void = { _ in }
    private let files = SimulatedDisk.files
    /// The disk lists only files, but an archive directory shows its timelines by its subdirectories.
    private var timelines: Set<String> = []

    private func isArchived(_ path: String) -> Bool { path.hasPrefix(SimulatedArchiver.volume + "/") }

    func makeDirectory(_ path: String) {
        let name = String(path.dropFirst(SimulatedArchiver.volume.count + 1))
        if isArchived(path), Timeline(name) != nil { timelines.insert(name) }
        files.makeDirectory(path)
    }

    func names(_ directory: String) -> [String] {
        guard directory == SimulatedArchiver.volume else { return files.names(directory) }
        return (files.names(directory) + timelines.filter { files.stat(directory + "/" + $0) != nil }).sorted()
    }

    func remove(_ path: String) -> Bool {
        guard files.remove(path) else { return false }
        if isArchived(path) { didRemove(path) }
        return true
    }

    func rename(_ old: String, _ new: String) -> Bool {
        guard files.rename(old, new) else { return false }
        if isArchived(new) { didStore(new) }
        return true
    }

    var logFrames: Int { files.logFrames }
    func stat(_ path: String) -> (kind: FileOperations.Kind, size: Int)? { files.stat(path) }
    func synchronize(_ path: String) -> Bool { files.synchronize(path) }
    func read(_ path: String, _ offset: Int, _ count: Int) -> [UInt8]? { files.read(path, offset, count) }
    func append(_ path: String, _ bytes: [UInt8]) -> Bool { files.append(path, bytes) }
    func overwrite(_ path: String, _ bytes: [UInt8]) -> Int32 { files.overwrite(path, bytes) }
    func freeBytes(_ path: String) -> Int? { files.freeBytes(path) }
}
