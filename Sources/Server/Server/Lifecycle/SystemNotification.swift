import Glibc

/// Reports the service state to systemd (`Type=notify`). Implements sd_notify(3) without libsystemd.
enum SystemNotification {
    /// Does nothing if `socketPath` is nil or empty.
    static func send(_ text: String, socketPath: String?) {
        guard let socketPath, !socketPath.isEmpty, let descriptor = connect(to: socketPath) else { return }
        defer { close(descriptor) }
        _ = Glibc.send(descriptor, text, text.utf8.count, CInt(MSG_DONTWAIT))
    }

    /// Returns a socket to which each `write` sends one datagram; nil if nothing listens at the path.
    static func connect(to socketPath: String) -> Int32? {
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        var path = Array(socketPath.utf8)
        // A leading @ denotes the abstract namespace, whose addresses start with a NUL.
        if path.first == UInt8(ascii: "@") { path[0] = 0 }
        let capacity = MemoryLayout.size(ofValue: address.sun_path)
        guard path.count < capacity else { return nil }
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path) }
        let descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue), 0)
        guard descriptor >= 0 else { return nil }
        let length = socklen_t(MemoryLayout<sa_family_t>.size + path.count)
        let result = withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                Glibc.connect(descriptor, $0, length)
            }
        }
        if result == 0 { return descriptor }
        close(descriptor)
        return nil
    }
}
