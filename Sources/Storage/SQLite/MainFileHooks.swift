import CSQLite
import CVFS
import Glibc

/// The main file of a database as it was at some time, given as its differences from the present file.
package protocol EarlierFile: AnyObject {
    /// The size in bytes at that time.
    var size: Int { get }

    /// Replaces those parts of `bytes` that have changed since. They were read from the present file at `offset` just
    /// before.
    ///
    /// - Returns: False after a read error.
    func restore(_ bytes: UnsafeMutableRawBufferPointer, at offset: Int) -> Bool
}

/// Bytes of a database's main file that are about to be overwritten or truncated. Valid only during the call that
/// receives it.
package struct PendingOverwrite {
    package let range: Range<Int>
    fileprivate let file: OpaquePointer?

    /// Reads what the file still holds, without verifying checksums. Returns false after an error.
    package func read(into bytes: inout [UInt8], at offset: Int) -> Bool {
        etclite_vfs_read_stored(file, &bytes, Int32(bytes.count), Int64(offset)) == 0
    }
}

/// The context of the VFS's callbacks. The connection retains it.
final class MainFileHooks {
    fileprivate var willOverwrite: (PendingOverwrite) -> Void = { _ in }
    fileprivate var willChange: (Range<Int>) -> Void = { _ in }
    fileprivate var readObservers: [(Int) -> Void] = []
    fileprivate var earlier: (any EarlierFile)?

    fileprivate static func of(_ context: UnsafeMutableRawPointer?) -> MainFileHooks? {
        context.map { Unmanaged<MainFileHooks>.fromOpaque($0).takeUnretainedValue() }
    }
}

extension Connection {
    /// Calls `body` before this connection changes its main file, which in WAL mode only a checkpoint does. `body` must
    /// not use the connection.
    ///
    /// - Returns: False if the file is not open through our VFS.
    package func observeOverwrites(_ body: @escaping (PendingOverwrite) -> Void) -> Bool {
        hooks.willOverwrite = body
        return installObserver()
    }

    /// A second observer, which gets only the range of bytes. That of a truncation ends at `Int.max`.
    package func observeChanges(_ body: @escaping (Range<Int>) -> Void) -> Bool {
        hooks.willChange = body
        return installObserver()
    }

    private func installObserver() -> Bool {
        let observer: etclite_overwrite_observer = { context, file, start, end in
            MainFileHooks.of(context)?.willChange(Int(start)..<Int(end))
            MainFileHooks.of(context)?.willOverwrite(PendingOverwrite(range: Int(start)..<Int(end), file: file))
        }
        return etclite_vfs_observe_overwrites(handle, observer, Unmanaged.passUnretained(hooks).toOpaque()) != 0
    }

    /// Calls `onRead` with the number of each page that `body` reads from the main file, if that has page checksums.
    /// `onRead` must not use the connection, and `body` must not close it.
    package func observingReads<Value, Failure>(
        _ onRead: @escaping (Int) -> Void, during body: () throws(Failure) -> Value
    ) throws(Failure) -> Value {
        addReadObserver(onRead)
        defer {
            hooks.readObservers.removeLast()
            if hooks.readObservers.isEmpty { etclite_vfs_observe_reads(handle, nil, nil) }
        }
        return try body()
    }

    private func addReadObserver(_ onRead: @escaping (Int) -> Void) {
        hooks.readObservers.append(onRead)
        let observer: etclite_read_observer = { context, number in
            for observe in MainFileHooks.of(context)?.readObservers ?? [] { observe(Int(number)) }
        }
        etclite_vfs_observe_reads(handle, observer, Unmanaged.passUnretained(hooks).toOpaque())
    }

    /// Completes the opening of a connection with the `overlay` profile.
    func show(_ earlier: any EarlierFile) throws(StorageError) {
        hooks.earlier = earlier
        let restorer: etclite_overlay_restorer = { context, buffer, amount, offset in
            let bytes = UnsafeMutableRawBufferPointer(start: buffer, count: Int(amount))
            return MainFileHooks.of(context)?.earlier?.restore(bytes, at: Int(offset)) == true ? 1 : 0
        }
        let result = etclite_overlay_show(
            handle, Int64(earlier.size), restorer, Unmanaged.passUnretained(hooks).toOpaque())
        guard result == 0 else { throw StorageError(extendedCode: result, message: "cannot read page 1", file: path) }
    }

    /// Reads the main file, whatever the WAL holds, or the database that the `overlay` profile shows. Checksums are not
    /// verified.
    package func readMainFile(at offset: Int, count: Int) throws(StorageError) -> [UInt8] {
        var result = SQLITE_OK
        let bytes = [UInt8](unsafeUninitializedCapacity: count) { buffer, initialized in
            result =
                if let file = etclite_vfs_stored_file(handle) {
                    etclite_vfs_read_stored(file, buffer.baseAddress, Int32(count), Int64(offset))
                } else {
                    etclite_overlay_read(handle, buffer.baseAddress, Int32(count), Int64(offset))
                }
            initialized = result == SQLITE_OK ? count : 0
        }
        guard result == 0 else {
            throw StorageError(extendedCode: result, message: "cannot read", file: path, systemError: errno)
        }
        return bytes
    }

    /// Replaces pages of a sealed database in one transaction. The WAL must be empty, and no statement may be running.
    ///
    /// - Parameter contents: The pages, one after the other.
    package func commitPages(_ numbers: [UInt32], contents: [UInt8]) throws(StorageError) {
        let pageCount = UInt32(clamping: try self.pageCount())
        let result = etclite_wal_commit_pages(handle, numbers, contents, Int32(numbers.count), pageCount)
        guard result == 0 else {
            throw StorageError(extendedCode: result, message: "cannot write to the WAL", file: path, systemError: errno)
        }
        try execute("SELECT 1 FROM sqlite_schema LIMIT 1")
        var index = etclite_wal_index()
        guard etclite_wal_read_index(handle, &index) != 0, index.frames == numbers.count else {
            throw StorageError(
                extendedCode: SQLITE_IOERR, message: "SQLite has not accepted the pages in the WAL", file: path)
        }
    }
}
