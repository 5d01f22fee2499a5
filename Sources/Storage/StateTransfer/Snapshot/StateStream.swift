import Codec
import Glibc
import SQLite
import StateStore
import StorageFiles
import Synchronization

/// A backup or a snapshot that is read from the frozen state database, in bounded memory and without a copy on disk.
///
/// Its bytes are those of an ordinary `ManifestDatabase`. SQLite adds the manifest through a connection whose writes
/// stay in memory, and the few pages that this changes replace the stored ones.
///
/// `@unchecked Sendable`: `CopySource` allows one read at a time.
final class StateStream: @unchecked Sendable {
    private let frozen: FrozenState
    private let pages: CleanPages

    static func open(
        _ frozen: FrozenState, _ cancellation: CancellationToken,
        addManifest: (Connection) throws(StorageError) -> CopyManifest
    ) throws(StorageError) -> (source: CopySource, manifest: CopyManifest) {
        try frozen.reading { () throws(StorageError) in
            let connection = try frozen.connect()
            connection.interrupt { cancellation.isCancelled || (try? frozen.requireFrozen()) == nil }
            try dropForeignObjects(connection)
            let manifest = try addManifest(connection)
            let stream = StateStream(frozen, try CleanPages(connection))
            let size = stream.pages.pageCount * stream.pages.pageBytes
            return (CopySource(size: size) { try stream.read(at: Int($0), count: $1) }, manifest)
        }
    }

    private init(_ frozen: FrozenState, _ pages: CleanPages) {
        self.frozen = frozen
        self.pages = pages
    }

    /// No backup or snapshot with an operator's own tables, views or indexes would be accepted.
    private static func dropForeignObjects(_ connection: Connection) throws(StorageError) {
        let extra = try Schema.compare(connection, Schema.state).extra
        for object in try SchemaObject.all(in: connection)
        where extra.contains(object.label) && ["table", "view", "index"].contains(object.type) && !object.sql.isEmpty {
            try connection.execute("DROP \(object.type) IF EXISTS \"\(object.name.replacing("\"", with: "\"\""))\"")
        }
    }

    private func read(at offset: Int, count: Int) throws(StorageError) -> [UInt8] {
        let (first, skipped) = offset.quotientAndRemainder(dividingBy: pages.pageBytes)
        let pageCount = (skipped + count + pages.pageBytes - 1) / pages.pageBytes
        let bytes = try frozen.reading { () throws(StorageError) in try pages.read(first + 1..<first + 1 + pageCount) }
        assert(bytes.count >= skipped + count, "copy: the pages cover the requested bytes")
        return bytes.count == count ? bytes : Array(bytes[skipped..<skipped + count])
    }
}

extension CopySource {
    /// A source whose resources are those that `read` has captured. They are released by `close`, or by a read that
    /// outlasts it.
    fileprivate init(size: Int, _ read: @escaping Read) {
        let holder = ReadHolder(read)
        self.init(size: UInt64(size)) { offset, count in
            guard let read = holder.box.withLock({ $0.read }) else {
                throw StorageError.rejected("the transfer has ended")
            }
            let bytes = try read(offset, count)
            assert(bytes.count == count, "copy: a read returns all requested bytes, or throws")
            return bytes
        } close: {
            holder.box.withLock { $0.read = nil }
        }
    }

    private final class ReadHolder: Sendable {
        /// A closure directly in a `Mutex` is wrapped once more by each access, so that calls get slower and deeper
        /// without end.
        struct Box { var read: Read? }

        let box: Mutex<Box>
        init(_ read: @escaping Read) { box = Mutex(Box(read: read)) }
    }

    /// Opens a file and removes its name, so that it disappears with the source.
    package init(consuming path: String) throws(StorageError) {
        let file = try UnnamedFile(path)
        self.init(size: file.size) { try file.read(at: Int($0), count: $1) }
    }

    /// Writes all bytes to a new file, and syncs it.
    ///
    /// - Parameter isCancelled: Is asked about once for each half millisecond of work.
    package func write(to path: String, isCancelled: () -> Bool = { false }) throws(StorageError) {
        let file = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard file >= 0 else { throw FileOperations.makeError("cannot create \(path)", errno) }
        defer { Glibc.close(file) }
        let chunkBytes = 64 << 10
        for offset in stride(from: 0, to: size, by: chunkBytes) {
            guard !isCancelled() else { throw .failed("the copy to \(path) was cancelled") }
            let bytes: [UInt8]
            do { bytes = try read(offset, min(chunkBytes, Int(size - offset))) } catch {
                throw error as? StorageError ?? .failed("\(error)")
            }
            try FileOperations.writeAll(bytes[...], to: file, name: path)
        }
        guard DiskProgress.sync(file, isDataOnly: true) else {
            throw FileOperations.makeError("cannot sync \(path)", errno)
        }
    }
}

private final class UnnamedFile: Sendable {
    let size: Int
    private let path: String
    private let descriptor: Int32

    init(_ path: String) throws(StorageError) {
        defer { unlink(path) }
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw FileOperations.makeError("cannot open \(path)", errno) }
        self.path = path
        self.descriptor = descriptor
        size = max(0, lseek(descriptor, 0, SEEK_END))
    }

    deinit { close(descriptor) }

    func read(at offset: Int, count: Int) throws(StorageError) -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: count)
        let result = pread(descriptor, &bytes, count, off_t(offset))
        guard result == count else { throw FileOperations.makeError("cannot read \(path)", result < 0 ? errno : EIO) }
        return bytes
    }
}
