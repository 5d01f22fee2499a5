import Discovery
import Glibc
import NIOCore
import StorageFiles

/// The file system and network queries that startup makes. Tests substitute in-memory versions.
package struct HostEnvironment: Sendable {
    package enum FileReadResult: Equatable, Sendable {
        case bytes([UInt8])
        /// The system error in Go's wording, such as `no such file or directory`.
        case failed(String)
    }

    package enum DirectoryListing: Equatable, Sendable {
        case missing
        /// Names without `.` and `..`, unordered.
        case names([String])
        case failed(String)
    }

    package var readFile: @Sendable (_ path: String) -> FileReadResult
    package var list: @Sendable (_ directory: String) -> DirectoryListing
    /// The permission bits; nil if the directory is missing or inaccessible.
    package var mode: @Sendable (_ directory: String) -> UInt32?
    /// One address of a host name; nil if it does not resolve.
    package var resolve: @Sendable (_ host: String) -> String?
    package var isLocalAddress: @Sendable (_ address: String) -> Bool
    /// The address at which other hosts most likely reach this one; nil without a network.
    package var defaultAddress: @Sendable () -> String?
    package var fileDescriptorLimit: @Sendable () -> UInt64

    package static let live = HostEnvironment(
        readFile: System.readFile, list: System.list, mode: System.mode, resolve: InitialCluster.resolve,
        isLocalAddress: System.isLocalAddress, defaultAddress: System.defaultAddress,
        fileDescriptorLimit: System.fileDescriptorLimit)

    func readText(_ path: String) -> String? { (try? requireFile(path)).map { String(decoding: $0, as: UTF8.self) } }

    /// Reads a file that an option names.
    func requireFile(_ path: String) throws(StartupError) -> [UInt8] {
        switch readFile(path) {
        case .bytes(let bytes): return bytes
        case .failed(let reason): throw .verification("open \(path): \(reason)")
        }
    }
}

private enum System {
    @Sendable static func readFile(_ path: String) -> HostEnvironment.FileReadResult {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return .failed(FileOperations.errorText(errno)) }
        defer { close(descriptor) }
        var bytes: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 64 << 10)
        while true {
            let count = read(descriptor, &chunk, chunk.count)
            if count < 0, errno == EINTR { continue }
            guard count >= 0 else { return .failed(FileOperations.errorText(errno)) }
            if count == 0 { break }
            bytes.append(contentsOf: chunk.prefix(count))
            guard bytes.count <= ConfigFile.maxBytes else { return .failed("larger than 1 MiB") }
        }
        return .bytes(bytes)
    }

    @Sendable static func mode(_ directory: String) -> UInt32? {
        var status = stat()
        guard stat(directory, &status) == 0, status.st_mode & S_IFMT == S_IFDIR else { return nil }
        return UInt32(status.st_mode) & 0o777
    }

    @Sendable static func list(_ directory: String) -> HostEnvironment.DirectoryListing {
        guard let stream = opendir(directory) else {
            return errno == ENOENT ? .missing : .failed(FileOperations.errorText(errno))
        }
        defer { closedir(stream) }
        var names: [String] = []
        while let entry = readdir(stream) {
            let name = withUnsafePointer(to: &entry.pointee.d_name) { tuple in
                tuple.withMemoryRebound(to: CChar.self, capacity: 256) { String(cString: $0) }
            }
            if name != ".", name != ".." { names.append(name) }
        }
        return .names(names)
    }

    @Sendable static func isLocalAddress(_ address: String) -> Bool {
        withSocket(to: address, port: "0") { descriptor, target in
            bind(descriptor, target.ai_addr, target.ai_addrlen) == 0
        } ?? false
    }

    /// Connecting a datagram socket sends nothing; it only makes the kernel choose a route and a source
    /// address. The target is an address reserved for documentation (RFC 5737).
    @Sendable static func defaultAddress() -> String? {
        withSocket(to: "192.0.2.1", port: "9") { descriptor, target -> String? in
            guard connect(descriptor, target.ai_addr, target.ai_addrlen) == 0 else { return nil }
            var source = sockaddr()
            var length = socklen_t(MemoryLayout<sockaddr>.size)
            guard getsockname(descriptor, &source, &length) == 0 else { return nil }
            return SocketAddress(unsafeBitCast(source, to: sockaddr_in.self)).ipAddress
        } ?? nil
    }

    @Sendable static func fileDescriptorLimit() -> UInt64 {
        var limit = rlimit()
        return getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0 ? UInt64(limit.rlim_cur) : .max
    }

    private static func withSocket<Value>(
        to address: String, port: String, _ body: (Int32, addrinfo) -> Value
    ) -> Value? {
        var hints = addrinfo()
        hints.ai_flags = AI_NUMERICHOST
        hints.ai_socktype = Int32(SOCK_DGRAM.rawValue)
        var result: UnsafeMutablePointer<addrinfo>?
        guard getaddrinfo(address, port, &hints, &result) == 0, let first = result else { return nil }
        defer { freeaddrinfo(first) }
        let descriptor = socket(first.pointee.ai_family, Int32(SOCK_DGRAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue), 0)
        guard descriptor >= 0 else { return nil }
        defer { close(descriptor) }
        return body(descriptor, first.pointee)
    }
}
