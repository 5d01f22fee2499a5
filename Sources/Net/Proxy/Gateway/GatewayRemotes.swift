import HTTPTransport
import Logging
import NIOCore

/// The endpoints behind a gateway, with round-robin selection among the active ones. Confined to the gateway's event
/// loop.
final class GatewayRemotes {
    struct Remote: Equatable, Sendable {
        let host: String
        let port: Int
        var text: String { HTTPURL.Address.host(host, port: port).description }
    }

    private var all: [(remote: Remote, isActive: Bool)]
    private var next = 0
    private let log: Logger
    private let retryDelay: TimeAmount

    init(_ remotes: [Remote], retryDelay: TimeAmount, log: Logger) {
        all = remotes.map { ($0, true) }
        self.retryDelay = retryDelay
        self.log = log
    }

    var inactive: [Remote] { all.filter { !$0.isActive }.map(\.remote) }

    /// Returns nil if all endpoints are inactive.
    func pick() -> Remote? {
        for _ in all {
            next = (next + 1) % all.count
            if all[next].isActive { return all[next].remote }
        }
        return nil
    }

    func deactivate(_ remote: Remote, because reason: String) {
        guard let index = all.firstIndex(where: { $0.remote == remote && $0.isActive }) else { return }
        all[index].isActive = false
        log.warning(
            "deactivated endpoint [\(remote.text)] due to \(reason) for \(retryDelay.nanoseconds / 1_000_000) ms")
    }

    func activate(_ remote: Remote) {
        guard let index = all.firstIndex(where: { $0.remote == remote && !$0.isActive }) else { return }
        all[index].isActive = true
        log.info("activated \(remote.text)")
    }
}
