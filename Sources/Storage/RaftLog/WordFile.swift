import Glibc
import StorageFiles

/// A file of a few 64-bit little-endian words, which is overwritten in place without an fsync. Confined to one thread.
final class WordFile {
    private let path: String
    private var descriptor: Int32 = -1

    init(_ path: String) { self.path = path }

    deinit { if descriptor >= 0 { close(descriptor) } }

    static func words(of bytes: [UInt8]) -> [UInt64] {
        (0..<bytes.count / 8).map { number in
            bytes.withUnsafeBytes {
                UInt64(littleEndian: $0.loadUnaligned(fromByteOffset: number * 8, as: UInt64.self))
            }
        }
    }

    /// Creates the file if needed. Returns false, with `errno` set, if that fails.
    func open() -> Bool {
        if descriptor >= 0 || FileSystem.simulated != nil { return true }
        // An operator's `touch` may have left a file of another user.
        if FileOperations.size(path) == 0 { unlink(path) }
        descriptor = Glibc.open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0o600)
        return descriptor >= 0
    }

    func write(_ words: [UInt64]) throws(StorageError) {
        let bytes = words.map(\.littleEndian).withUnsafeBytes { [UInt8]($0) }
        if let files = FileSystem.simulated {
            let code = files.overwrite(path, bytes)
            if code != 0 { throw FileOperations.makeError("cannot write \(path)", code) }
            return
        }
        let count = open() ? pwrite(descriptor, bytes, bytes.count, 0) : -1
        let code = count < 0 ? errno : ENOSPC
        guard count == bytes.count else { throw FileOperations.makeError("cannot write \(path)", code) }
    }
}
