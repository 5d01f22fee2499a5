import Foundation
import Synchronization

/// Allocates free TCP ports on 127.0.0.1, each only once, also among test processes that run at the same time.
///
/// The ports are below the ephemeral range. Otherwise an outgoing connection could take the port of a server that is
/// restarting.
enum Ports {
    private static let blockSize = 100
    private static let blockStarts = Array(stride(from: 15_000, to: 32_000, by: blockSize))
    /// The unused ports of the block that this process reserved last.
    private static let unused = Mutex<Range<Int>>(0..<0)

    static func free() throws -> UInt16 {
        try unused.withLock { unused in
            while true {
                if unused.isEmpty { unused = try reserveBlock() }
                let port = UInt16(unused.removeFirst())
                // A program other than the tests may be using the port.
                guard let socket = try? Socket(listeningOn: port) else { continue }
                socket.close()
                return port
            }
        }
    }

    private static func reserveBlock() throws -> Range<Int> {
        guard let start = blockStarts.shuffled().first(where: { lock("etclite-e2e-ports-\($0)") }) else {
            throw Failure("no free port")
        }
        return start..<start + blockSize
    }

    /// Binds an abstract Unix socket (see unix(7)) and keeps it open. Like a port, its name is unique in the network
    /// namespace, and the kernel releases it when the process exits.
    private static func lock(_ name: String) -> Bool {
        let descriptor = socket(AF_UNIX, Int32(SOCK_STREAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue), 0)
        guard descriptor >= 0 else { return false }
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: [0] + Array(name.utf8)) }
        let result = withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(descriptor, $0, socklen_t(MemoryLayout<sockaddr_un>.size))
            }
        }
        if result != 0 { close(descriptor) }
        return result == 0
    }
}

/// A blocking TCP socket with timeouts.
final class Socket {
    private(set) var descriptor: Int32

    init(connectingTo port: UInt16, timeoutSeconds: Int = 10) throws {
        descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue), 0)
        guard descriptor >= 0 else { throw Failure("no socket: errno \(errno)") }
        var time = timeval(tv_sec: timeoutSeconds, tv_usec: 0)
        setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &time, socklen_t(MemoryLayout<timeval>.size))
        setsockopt(descriptor, SOL_SOCKET, SO_SNDTIMEO, &time, socklen_t(MemoryLayout<timeval>.size))
        var one: Int32 = 1
        setsockopt(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, &one, socklen_t(MemoryLayout<Int32>.size))
        guard Socket.withAddress(port, { connect(descriptor, $0, $1) }) == 0 else {
            let code = errno
            close()
            throw Failure("connect to \(port): \(String(cString: strerror(code)))")
        }
    }

    init(listeningOn port: UInt16) throws {
        descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue), 0)
        guard descriptor >= 0 else { throw Failure("no socket: errno \(errno)") }
        var one: Int32 = 1
        setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &one, socklen_t(MemoryLayout<Int32>.size))
        guard Socket.withAddress(port, { bind(descriptor, $0, $1) }) == 0, listen(descriptor, 16) == 0 else {
            let code = errno
            close()
            throw Failure("listen on \(port): \(String(cString: strerror(code)))")
        }
    }

    private init(_ descriptor: Int32) { self.descriptor = descriptor }

    deinit { close() }

    /// Accepts the next connection. Returns nil once the listener is shut down.
    func accept() -> Socket? {
        let accepted = Glibc.accept(descriptor, nil, nil)
        guard accepted >= 0 else { return nil }
        // Child processes spawned later would otherwise inherit the descriptor and keep the connection open.
        _ = fcntl(accepted, F_SETFD, FD_CLOEXEC)
        var one: Int32 = 1
        setsockopt(accepted, Int32(IPPROTO_TCP), TCP_NODELAY, &one, socklen_t(MemoryLayout<Int32>.size))
        return Socket(accepted)
    }

    /// Shuts down both directions, which wakes any thread blocked on the socket.
    func shutDown() { if descriptor >= 0 { shutdown(descriptor, Int32(SHUT_RDWR)) } }

    func close() {
        if descriptor >= 0 { _ = Glibc.close(descriptor) }
        descriptor = -1
    }

    func send(_ bytes: [UInt8]) throws {
        var rest = bytes[...]
        while !rest.isEmpty {
            let count = rest.withUnsafeBytes { Glibc.send(descriptor, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL)) }
            guard count > 0 else { throw Failure("send: \(String(cString: strerror(errno)))") }
            rest = rest.dropFirst(count)
        }
    }

    /// Returns an empty array at the end of the stream.
    func receive() throws -> [UInt8] {
        var buffer = [UInt8](repeating: 0, count: 1 << 16)
        let count = recv(descriptor, &buffer, buffer.count, 0)
        guard count >= 0 else { throw Failure("receive: \(String(cString: strerror(errno)))") }
        return Array(buffer[..<count])
    }

    /// Half-closes the connection. Responses can still be received.
    func finishSending() { shutdown(descriptor, Int32(SHUT_WR)) }

    private static func withAddress<Result>(
        _ port: UInt16, _ body: (UnsafePointer<sockaddr>, socklen_t) -> Result
    ) -> Result {
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = port.bigEndian
        address.sin_addr.s_addr = UInt32(0x7f00_0001).bigEndian
        return withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                body($0, socklen_t(MemoryLayout<sockaddr_in>.size))
            }
        }
    }
}
