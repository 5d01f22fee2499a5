import Glibc
import GoCompat
import NIOSSL

/// Size-limited reading, atomic writing and change detection for certificate and key files.
package enum SecretFile {
    /// Size limit of a certificate chain or a key.
    package static let maxBytes = 1 << 20
    /// About twenty times the size of a bundle of all public CAs.
    static let maxCAFileBytes = 4 << 20
    /// Enough for about 400,000 revoked certificates.
    static let maxCRLFileBytes = 16 << 20

    /// File metadata that changes when the file is rewritten or replaced, or when a symbolic link to it is retargeted.
    struct Stamp: Equatable, Sendable {
        var device: UInt64
        var inode: UInt64
        var size: Int64
        /// The seconds and nanoseconds of the last modification and of the last status change.
        var times: [Int]
    }

    /// Nil if the file does not exist or `stat` fails.
    static func stamp(_ path: String) -> Stamp? {
        var status = stat()
        guard stat(path, &status) == 0 else { return nil }
        return Stamp(
            device: UInt64(status.st_dev), inode: UInt64(status.st_ino), size: Int64(status.st_size),
            times: [status.st_mtim, status.st_ctim].flatMap { [$0.tv_sec, $0.tv_nsec] })
    }

    /// - Throws: The system error in Go's wording: `open /x.pem: no such file or directory`.
    package static func read(_ path: String, maxBytes: Int) throws(TLSError) -> [UInt8] {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw TLSError("open \(path): \(errorText(errno))") }
        defer { close(descriptor) }
        var bytes: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 16 << 10)
        while true {
            let count = Glibc.read(descriptor, &chunk, chunk.count)
            if count < 0, errno == EINTR { continue }
            guard count >= 0 else { throw TLSError("read \(path): \(errorText(errno))") }
            if count == 0 { return bytes }
            bytes.append(contentsOf: chunk.prefix(count))
            guard bytes.count <= maxBytes else {
                throw TLSError("\(path) is larger than the limit of \(maxBytes) bytes")
            }
        }
    }

    /// Reads one or more PEM certificates. Each malformed one is an error that names its line.
    static func certificates(in file: String, maxBytes: Int) throws(TLSError) -> [Result<NIOSSLCertificate, TLSError>] {
        let blocks = PEMFile(try read(file, maxBytes: maxBytes), name: file).blocks(of: ["CERTIFICATE"])
        guard !blocks.isEmpty else { throw TLSError("\(file) contains no certificate (PEM is expected)") }
        return blocks.map { block in
            Result { () throws(TLSError) -> NIOSSLCertificate in
                let der = try block.der()
                guard let certificate = try? NIOSSLCertificate(bytes: der, format: .der) else {
                    throw TLSError("\(block.location): the block contains no certificate that can be parsed")
                }
                return certificate
            }
        }
    }

    /// Writes a file with mode 0600 under a temporary name and renames it when it is complete. Syncs the file and its
    /// directory.
    static func write(_ text: String, to path: String) throws(TLSError) {
        let temporaryPath = path + ".new"
        unlink(temporaryPath)
        let descriptor = open(temporaryPath, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw TLSError("open \(temporaryPath): \(errorText(errno))") }
        var rest = Array(text.utf8)[...]
        while !rest.isEmpty {
            let count = rest.withUnsafeBytes { Glibc.write(descriptor, $0.baseAddress, $0.count) }
            if count < 0, errno == EINTR { continue }
            guard count > 0 else {
                let failure = TLSError("write \(temporaryPath): \(errorText(errno))")
                close(descriptor)
                throw failure
            }
            rest = rest.dropFirst(count)
        }
        try syncAndClose(descriptor, temporaryPath)
        guard rename(temporaryPath, path) == 0 else { throw TLSError("rename \(temporaryPath): \(errorText(errno))") }
        let directory = path.lastIndex(of: "/").map { String(path[...$0]) } ?? "."
        let directoryDescriptor = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard directoryDescriptor >= 0 else { throw TLSError("open \(directory): \(errorText(errno))") }
        try syncAndClose(directoryDescriptor, directory)
    }

    /// Closes the descriptor even if the sync fails.
    private static func syncAndClose(_ descriptor: Int32, _ path: String) throws(TLSError) {
        guard fsync(descriptor) == 0 else {
            let failure = TLSError("sync \(path): \(errorText(errno))")
            close(descriptor)
            throw failure
        }
        guard close(descriptor) == 0 else { throw TLSError("close \(path): \(errorText(errno))") }
    }

    /// Creates the directory and its parents with mode 0700.
    static func makeDirectory(_ path: String) throws(TLSError) {
        var prefix = path.hasPrefix("/") ? "/" : ""
        for part in path.split(separator: "/") {
            prefix += (prefix.isEmpty || prefix == "/" ? "" : "/") + part
            guard mkdir(prefix, 0o700) == 0 || errno == EEXIST else {
                throw TLSError("mkdir \(prefix): \(errorText(errno))")
            }
        }
    }

    private static func errorText(_ code: Int32) -> String {
        let text = String(cString: strerror(code))
        return text.prefix(1).lowercased() + text.dropFirst()
    }
}

/// Unix time in seconds, as used for certificate validity periods.
enum CertificateTime {
    /// Formats a time as RFC 3339: `2026-11-28T13:00:00Z`.
    static func format(_ seconds: Int) -> String {
        RFC3339(seconds: Int64(seconds)).text()
    }

    static func now() -> Int {
        var time = timespec()
        clock_gettime(CLOCK_REALTIME, &time)
        return time.tv_sec
    }
}
