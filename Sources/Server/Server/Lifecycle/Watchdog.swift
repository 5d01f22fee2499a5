import Glibc
import NIOCore

/// Sends keep-alive pings to systemd, which restarts the process after `WATCHDOG_USEC` without one (sd_watchdog_enabled(3)). The
/// event loop sends them, so that a stalled loop is detected.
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
            SystemNotification.send("WATCHDOG=1\nEXTEND_TIMEOUT_USEC=90000000", socketPath: environment["NOTIFY_SOCKET"])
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
