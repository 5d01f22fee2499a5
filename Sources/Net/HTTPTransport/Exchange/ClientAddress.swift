import NIOCore

/// Formats the remote address of a client.
package enum ClientAddress {
    /// The form used in log messages and entries: `127.0.0.1:4711`, or `@` for a Unix domain socket.
    package static func text(_ address: SocketAddress?) -> [UInt8] {
        guard let address, var ip = address.ipAddress, let port = address.port else { return Array("@".utf8) }
        // An IPv4 client of a dual-stack socket.
        if ip.hasPrefix("::ffff:"), ip.contains(".") { ip.removeFirst(7) }
        return Array((ip.utf8.contains(UInt8(ascii: ":")) ? "[\(ip)]:\(port)" : "\(ip):\(port)").utf8)
    }
}
