import Foundation

/// Socket operations of misbehaving clients.
extension Socket {
    /// Connects with a small receive buffer and sends `text`, without reading the response.
    static func sendWithoutReading(_ port: UInt16, _ text: String, timeoutSeconds: Int = 1) throws -> Socket {
        let socket = try Socket(connectingTo: port, timeoutSeconds: timeoutSeconds)
        var bytes: Int32 = 4096
        setsockopt(socket.descriptor, SOL_SOCKET, SO_RCVBUF, &bytes, socklen_t(MemoryLayout<Int32>.size))
        // The server may legitimately close the connection or stop reading before everything is sent.
        try? socket.send(Array(text.utf8))
        return socket
    }

    /// Closes the connection with RST instead of FIN.
    func reset() {
        var linger = Glibc.linger(l_onoff: 1, l_linger: 0)
        setsockopt(descriptor, SOL_SOCKET, SO_LINGER, &linger, socklen_t(MemoryLayout<Glibc.linger>.size))
        close()
    }

    /// Sends as much as possible without blocking, and returns the remainder.
    func sendNonBlocking(_ bytes: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        let count = bytes.withUnsafeBytes {
            Glibc.send(descriptor, $0.baseAddress, $0.count, Int32(MSG_DONTWAIT | MSG_NOSIGNAL))
        }
        return bytes.dropFirst(max(0, count))
    }

    /// Reads the response status. Returns nil if the connection closes or the read times out.
    func receiveStatus() -> Int? {
        guard let bytes = try? receive(), bytes.starts(with: Array("HTTP/1.".utf8)) else { return nil }
        return String(decoding: bytes.prefix(16), as: UTF8.self).split(separator: " ").dropFirst().first.flatMap {
            Int($0)
        }
    }
}

/// Builds raw HTTP requests, for clients that do not wait for the response.
enum RawRequest {
    static func get(_ path: String) -> String { "GET \(path) HTTP/1.1\r\nHost: x\r\n\r\n" }

    static func put(_ key: String, _ form: String) -> String {
        "PUT /v2/keys\(key) HTTP/1.1\r\nHost: x\r\nContent-Type: application/x-www-form-urlencoded\r\n"
            + "Content-Length: \(form.utf8.count)\r\n\r\n\(form)"
    }
}
