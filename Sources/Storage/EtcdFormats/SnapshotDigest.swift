import Crypto
import GoCompat
import StorageFiles

/// The SHA-256 trailer of an etcd snapshot. A downloaded snapshot has one; a database copied from a data directory does
/// not.
package enum SnapshotDigest {
    /// Page sizes are multiples of 512, so a file of such a size has no digest.
    package static func isPresent(in path: String) -> Bool { (FileOperations.size(path) ?? 0) % 512 != 0 }

    package static func verify(_ path: String) throws(StorageError) {
        let file = try InputFile(path)
        guard file.bytes % 512 == SHA256.byteCount else {
            throw .corrupted(
                file: path, location: "the end of the file",
                reason: "a size of \(file.bytes) bytes is not a whole number of pages plus a digest")
        }
        let end = file.bytes - SHA256.byteCount
        let expected = try file.read(at: end, count: SHA256.byteCount)
        let actual = try digest(of: file, upTo: end)
        guard expected == actual else {
            throw .corrupted(
                file: path, location: "the last 32 bytes",
                reason: "SHA-256 digest mismatch: expected sha256 \(Hex.encoded(expected)), got \(Hex.encoded(actual))")
        }
    }

    /// Computes the digest to append to a snapshot that has none.
    package static func make(for path: String) throws(StorageError) -> [UInt8] {
        let file = try InputFile(path)
        return try digest(of: file, upTo: file.bytes)
    }

    private static func digest(of file: InputFile, upTo end: Int) throws(StorageError) -> [UInt8] {
        var hash = SHA256()
        var offset = 0
        while offset < end {
            let chunk = try file.read(at: offset, count: min(1 << 20, end - offset))
            hash.update(data: chunk)
            offset += chunk.count
        }
        return Array(hash.finalize())
    }
}
