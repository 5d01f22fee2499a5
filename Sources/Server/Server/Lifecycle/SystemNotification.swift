import Glibc
import NIOCore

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

/// Sends keep-alive pings to systemd, which restarts the process after `WATCHDOG_USEC` without one
/// (sd_watchdog_enabled(3)). The event loop sends them, so that a stalled loop is detected.
enum Watchdog {
    /// The watchdog timeout in microseconds; nil if the watchdog is not enabled for this process.
    static func microseconds(_ environment: [String: String]) -> Int64? {
        guard let text = environment["WATCHDOG_USEC"], let number = Int64(text), number > 0 else { return nil }
        if let other = environment["WATCHDOG_PID"], other != String(getpid()) { return nil }
        return number
    }

    /// Keeps systemd from ending a member that heals, whether it is still starting or has been ready before.
    static func reportHealing(_ environment: [String: String], on loop: any EventLoop) -> RepeatedTask {
        let delay = TimeAmount.microseconds(max(min(microseconds(environment) ?? .max, 20_000_000) / 2, 1000))
        return loop.scheduleRepeatedTask(initialDelay: .zero, delay: delay) { _ in
            SystemNotification.send(
                "WATCHDOG=1\nEXTEND_TIMEOUT_USEC=90000000", socketPath: environment["NOTIFY_SOCKET"])
        }
    }

    /// Pings at half the timeout, as the systemd manual recommends.
    static func start(_ environment: [String: String], on loop: any EventLoop) {
        guard let interval = microseconds(environment), let socket = environment["NOTIFY_SOCKET"] else { return }
        let delay = TimeAmount.microseconds(max(interval / 2, 1000))
        loop.scheduleRepeatedTask(initialDelay: .zero, delay: delay) { _ in
            SystemNotification.send("WATCHDOG=1", socketPath: socket)
        }
    }
}
