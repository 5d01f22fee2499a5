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
        let code: Int32 = withUnsafeTemporaryAllocation(of: UInt64.self, capacity: words.count) { stored in
            for (position, word) in words.enumerated() { stored[position] = word.littleEndian }
            let bytes: UnsafeRawBufferPointer = UnsafeRawBufferPointer(
                start: stored.baseAddress, count: 8 * words.count)
            if descriptor < 0, let files = FileSystem.simulated { return files.overwrite(path, Array(bytes)) }
            let count = open() ? pwrite(descriptor, bytes.baseAddress, bytes.count, 0) : -1
            return count == bytes.count ? 0 : count < 0 ? errno : ENOSPC
        }
        if code != 0 { throw FileOperations.makeError("cannot write \(path)", code) }
    }
}
