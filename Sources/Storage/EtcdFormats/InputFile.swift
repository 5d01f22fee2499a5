import FoundationEssentials
import Glibc
import StorageFiles

/// A read-only file with bounds-checked random access.
final class InputFile {
    let path: String
    let bytes: Int
    private let descriptor: Int32

    init(_ path: String) throws(StorageError) {
        // Without O_NONBLOCK, opening a FIFO would block until it has a writer.
        descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
        var info = stat()
        guard descriptor >= 0, fstat(descriptor, &info) == 0 else {
            let reason = FileOperations.errorText(errno)
            if descriptor >= 0 { close(descriptor) }
            throw .failed("cannot read \(path): \(reason)")
        }
        self.path = path
        bytes = Int(info.st_size)
    }

    deinit { close(descriptor) }

    /// Returns the sorted names of the files in `directory` that have the suffix.
    static func names(in directory: String, endingIn suffix: String) throws(StorageError) -> [String] {
        do {
            return try FileManager.default.contentsOfDirectory(atPath: directory).filter { $0.hasSuffix(suffix) }
                .sorted()
        } catch {
            let reason = access(directory, R_OK | X_OK) == 0 ? "it is not a directory" : FileOperations.errorText(errno)
            throw .failed("cannot read \(directory): \(reason)")
        }
    }

    /// Takes a shared lock. Returns false if another process holds an exclusive lock.
    func lock() -> Bool { flock(descriptor, LOCK_SH | LOCK_NB) == 0 || errno != EWOULDBLOCK }

    func read(at offset: Int, count: Int) throws(StorageError) -> [UInt8] {
        guard offset >= 0, count >= 0, offset <= bytes, count <= bytes - offset else {
            throw .corrupted(
                file: path, location: "offset \(offset)", reason: "unexpected end of file after \(bytes) bytes")
        }
        var filled = 0
        var code = Int32(0)
        let read = [UInt8](unsafeUninitializedCapacity: count) { buffer, initialised in
            while filled < count {
                let bytesRead = pread(
                    descriptor, buffer.baseAddress.map { $0 + filled }, count - filled, off_t(offset + filled))
                if bytesRead > 0 {
                    filled += bytesRead
                } else if bytesRead == 0 || errno != EINTR {
                    code = bytesRead == 0 ? 0 : errno
                    break
                }
            }
            initialised = filled
        }
        guard filled == count else {
            let reason = code == 0 ? "the file was truncated while being read" : FileOperations.errorText(code)
            throw .failed("cannot read \(path): \(reason)")
        }
        return read
    }
}

extension ArraySlice<UInt8> {
    /// Reads a little-endian integer, as bbolt writes them. Returns nil if it is out of bounds.
    func littleEndian<Value: FixedWidthInteger>(at offset: Int, as _: Value.Type = Value.self) -> Value? {
        let size = MemoryLayout<Value>.size
        guard offset >= 0, offset <= count - size else { return nil }
        return self[(startIndex + offset)..<(startIndex + offset + size)].reversed().reduce(0) {
            $0 << 8 | Value(truncatingIfNeeded: $1)
        }
    }

    /// Reads a big-endian integer, as etcd writes revisions. Returns nil if it is out of bounds.
    package func bigEndian<Value: FixedWidthInteger>(at offset: Int, as _: Value.Type = Value.self) -> Value? {
        littleEndian(at: offset).map { Value(bigEndian: Value(littleEndian: $0)) }
    }
}
