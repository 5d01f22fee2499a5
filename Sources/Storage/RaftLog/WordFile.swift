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
            bytes.withUnsafeBytes { UInt64(littleEndian: $0.loadUnaligned(fromByteOffset: number * 8, as: UInt64.self)) }
        }
    }

    func write(_ words: [UInt64]) throws(StorageError) {
        let bytes = words.map(\.littleEndian).withUnsafeBytes { [UInt8]($0) }
        if let files = FileSystem.simulated {
            let code = files.overwrite(path, bytes)
            if code != 0 { throw FileOperations.makeError("cannot write \(path)", code) }
            return
        }
        // An operator's `touch` may have left a file of another user.
        if descriptor < 0, FileOperations.size(path) == 0 { unlink(path) }
        if descriptor < 0 { descriptor = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0o600) }
        let count = descriptor < 0 ? -1 : pwrite(descriptor, bytes, bytes.count, 0)
        let code = count < 0 ? errno : ENOSPC
        guard count == bytes.count else { throw FileOperations.makeError("cannot write \(path)", code) }
    }
}
