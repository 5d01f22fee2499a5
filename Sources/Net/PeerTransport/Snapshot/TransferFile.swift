import Codec
import Glibc
import Platform

/// A failed file operation, described by operation, path and cause.
struct TransferFileError: Error, CustomStringConvertible {
    var description: String

    init(_ operation: String, _ path: String, _ code: Int32) {
        description = "\(operation) \(path): \(String(cString: strerror(code)))"
    }

    init(_ description: String) { self.description = description }
}

/// A snapshot file that is being received.
///
/// `@unchecked Sendable`: the owner on the event loop runs one operation at a time, and only the thread that performs
/// it touches the fields until the result is back on the event loop.
final class IncomingFile: @unchecked Sendable {
    private let partialPath: String
    private let completePath: String
    private var descriptor: Int32 = -1
    private var bytes: UInt64 = 0
    private var writeback = Writeback()
    private var checksum = CRC32C()
    /// Whether this object created the file at `partialPath` and it still exists.
    private var isCreated = false

    /// - Parameter name: Must be unique within the directory.
    init(directory: String, name: String) {
        partialPath = "\(directory)/\(name).partial"
        completePath = "\(directory)/\(name).complete"
    }

    deinit { if descriptor >= 0 { close(descriptor) } }

    func create() throws {
        descriptor = open(partialPath, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw TransferFileError("create", partialPath, errno) }
        isCreated = true
    }

    /// - Parameter frame: The body of a chunk frame, including the kind.
    func write(_ frame: [UInt8]) throws {
        try frame.withUnsafeBytes { all in
            var rest = UnsafeRawBufferPointer(rebasing: all[1...])
            checksum.update(rest)
            bytes += UInt64(rest.count)
            while !rest.isEmpty {
                let result = Glibc.write(descriptor, rest.baseAddress, rest.count)
                if result < 0, errno == EINTR { continue }
                guard result > 0 else { throw TransferFileError("write", partialPath, errno) }
                rest = UnsafeRawBufferPointer(rebasing: rest[result...])
            }
        }
        guard writeback.didWrite(frame.count, to: descriptor) else {
            throw TransferFileError("write", partialPath, errno)
        }
        Allocator.keepSparePages()
    }

    /// Verifies size and checksum, fsyncs the file and renames it. Returns the final path.
    func finish(_ end: SnapshotEnd) throws -> String {
        guard bytes == end.bytes else { throw TransferFileError("received \(bytes) of \(end.bytes) bytes") }
        guard checksum.value == end.checksum else { throw TransferFileError("snapshot checksum mismatch") }
        guard fsync(descriptor) == 0 else { throw TransferFileError("sync", partialPath, errno) }
        let result = close(exchange(&descriptor, with: -1))
        guard result == 0 else { throw TransferFileError("close", partialPath, errno) }
        guard rename(partialPath, completePath) == 0 else { throw TransferFileError("rename", partialPath, errno) }
        isCreated = false
        return completePath
    }

    /// Removes the partial file, if this object created one.
    func discard() {
        if descriptor >= 0 { close(descriptor) }
        descriptor = -1
        if isCreated { unlink(partialPath) }
        isCreated = false
    }

    static func remove(_ path: String) { unlink(path) }
}
