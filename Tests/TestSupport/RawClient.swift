import Glibc

/// A blocking TCP client that sends and receives raw bytes, with a timeout on every operation.
package final class RawClient {
    package struct RawClientError: Error {
        package let text: String

        package init(text: String) { self.text = text }
    }

    private var descriptor: Int32
    package private(set) var received: [UInt8] = []

    /// - Parameters:
    ///   - isIPv6: Connects to `::1`.
    ///   - receiveBytes: The size of the socket's receive buffer; nil for the system default, which may grow to many
    ///     megabytes.
    package init(port: Int, seconds: Int = 10, isIPv6: Bool = false, receiveBytes: Int32? = nil) throws {
        // Close on exec, or child processes would keep the socket open.
        descriptor = socket(isIPv6 ? AF_INET6 : AF_INET, Int32(SOCK_STREAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue), 0)
        var limit = timeval(tv_sec: seconds, tv_usec: 0)
        setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &limit, socklen_t(MemoryLayout<timeval>.size))
        setsockopt(descriptor, SOL_SOCKET, SO_SNDTIMEO, &limit, socklen_t(MemoryLayout<timeval>.size))
        if var receiveBytes {
            setsockopt(descriptor, SOL_SOCKET, SO_RCVBUF, &receiveBytes, socklen_t(MemoryLayout<Int32>.size))
        }
        let result: Int32
        if isIPv6 {
            var address = sockaddr_in6()
            address.sin6_family = sa_family_t(AF_INET6)
            address.sin6_port = in_port_t(port).bigEndian
            address.sin6_addr = in6addr_loopback
            result = Self.connect(descriptor, &address)
        } else {
            var address = sockaddr_in()
            address.sin_family = sa_family_t(AF_INET)
            address.sin_port = in_port_t(port).bigEndian
            address.sin_addr.s_addr = UInt32(0x7f00_0001).bigEndian
            result = Self.connect(descriptor, &address)
        }
        if result != 0 { throw RawClientError(text: "connect: errno \(errno)") }
    }

    private static func connect<Address>(_ descriptor: Int32, _ address: inout Address) -> Int32 {
        withUnsafePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                Glibc.connect(descriptor, $0, socklen_t(MemoryLayout<Address>.size))
            }
        }
    }

    /// Wraps an accepted socket.
    package init(descriptor: Int32) {
        self.descriptor = descriptor
        var limit = timeval(tv_sec: 20, tv_usec: 0)
        setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &limit, socklen_t(MemoryLayout<timeval>.size))
        setsockopt(descriptor, SOL_SOCKET, SO_SNDTIMEO, &limit, socklen_t(MemoryLayout<timeval>.size))
    }

    /// Shuts down both directions at once.
    package func hangUp() { shutdown(descriptor, Int32(SHUT_RDWR)) }

    /// Closes with a TCP reset, like a process that is killed with unread data.
    package func reset() {
        var now = linger(l_onoff: 1, l_linger: 0)
        setsockopt(descriptor, SOL_SOCKET, SO_LINGER, &now, socklen_t(MemoryLayout<linger>.size))
        close(descriptor)
        descriptor = -1
    }

    deinit { if descriptor >= 0 { close(descriptor) } }

    /// - Returns: False if the peer has closed the connection.
    @discardableResult
    package func send(_ bytes: [UInt8]) -> Bool {
        var sent = 0
        while sent < bytes.count {
            let count = bytes[sent...].withUnsafeBytes {
                Glibc.send(descriptor, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL))
            }
            if count <= 0 { return false }
            sent += count
        }
        return true
    }

    @discardableResult
    package func send(_ text: String) -> Bool { send(Array(text.utf8)) }

    package func endOutput() { shutdown(descriptor, Int32(SHUT_WR)) }

    /// Whether a read would return at once.
    package var isReadable: Bool {
        var request = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
        return poll(&request, 1, 0) > 0
    }

    /// Sends until the peer has accepted nothing for `seconds`. A blocking `send` would wait that long several times.
    ///
    /// - Returns: Whether all bytes were sent.
    @discardableResult
    package func sendUntilBlocked(_ bytes: [UInt8], seconds: Int32) -> Bool {
        var sent = 0
        while sent < bytes.count {
            var request = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
            guard poll(&request, 1, seconds * 1000) > 0 else { return false }
            let count = bytes[sent...].withUnsafeBytes {
                Glibc.send(descriptor, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL | MSG_DONTWAIT))
            }
            if count < 0, errno != EAGAIN { return false }
            sent += max(0, count)
        }
        return true
    }

    /// Reads more bytes into `received`. Returns false at the end of the stream.
    package func fill() throws -> Bool {
        var chunk = [UInt8](repeating: 0, count: 65536)
        let count = recv(descriptor, &chunk, chunk.count, 0)
        if count == 0 || count < 0 && errno == ECONNRESET { return false }
        if count < 0 {
            throw RawClientError(text: "recv: errno \(errno) after \(String(decoding: received, as: UTF8.self))")
        }
        received += chunk[..<count]
        return true
    }

    /// Waits for `delimiter` and consumes everything up to and including its first occurrence.
    package func receive(through delimiter: String) throws -> String {
        let delimiter = Array(delimiter.utf8)
        var searched = 0
        while true {
            if let end = Self.end(of: delimiter, in: received, from: searched) {
                defer { received.removeFirst(end) }
                return String(decoding: received[..<end], as: UTF8.self)
            }
            searched = max(0, received.count - delimiter.count)
            if try !fill() { throw RawClientError(text: "closed after \(String(decoding: received, as: UTF8.self))") }
        }
    }

    package func receive(_ count: Int) throws -> [UInt8] {
        while received.count < count {
            if try !fill() { throw RawClientError(text: "closed after \(received.count) bytes") }
        }
        defer { received.removeFirst(count) }
        return Array(received[..<count])
    }

    package func receiveAll() throws -> String {
        while try fill() {}
        defer { received = [] }
        return String(decoding: received, as: UTF8.self)
    }

    /// Reads one HTTP response with a `Content-Length`. Removes `Date` and converts the line ends of the head to LF.
    package func receiveResponse(isHead: Bool = false) throws -> String {
        let head = try receive(through: "\r\n\r\n")
        var lines = head.split(separator: "\r\n", omittingEmptySubsequences: true).map(String.init)
        lines.removeAll { $0.hasPrefix("Date: ") }
        let length = lines.first { $0.hasPrefix("Content-Length: ") }.flatMap { Int($0.dropFirst(16)) } ?? 0
        let body = isHead ? "" : String(decoding: try receive(length), as: UTF8.self)
        return lines.joined(separator: "\n") + "\n\n" + body
    }

    private static func end(of delimiter: [UInt8], in bytes: [UInt8], from first: Int) -> Int? {
        guard bytes.count >= first + delimiter.count else { return nil }
        for start in first...(bytes.count - delimiter.count) where bytes[start] == delimiter[0] {
            if bytes[start..<(start + delimiter.count)].elementsEqual(delimiter) { return start + delimiter.count }
        }
        return nil
    }
}
