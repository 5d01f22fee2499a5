import Discovery
import GoCompat
import HTTPTransport
import Logging

extension EndpointURL {
    var address: Listener.Address {
        if let path = socketPath { return .unix(path: path) }
        // As in etcd, `localhost` means the IPv4 loopback address.
        return .tcp(host: host == "localhost" ? "127.0.0.1" : host, port: Int(port))
    }
}

extension Listener {
    /// - Parameter endpoint: `client` or `peer`.
    func logRejectedHandshakes(endpoint: String) {
        let log = Logger(label: "embed")
        onHandshakeRejected = { address, fullReason, others in
            // The reason quotes the certificate's names, which can have any length.
            let reason = String(decoding: fullReason.utf8.prefix(2048), as: UTF8.self)
            let more = others > 0 ? "; \(others) more since the last message" : ""
            let entry = ZapEntry(
                "rejected connection on \(endpoint) endpoint",
                ["remote-addr": "\(address)", "server-name": "", "error": "\(reason)", "suppressed": others])
            log.log(
                .warning, entry,
                classic: "rejected connection from \"\(address)\" (error \"\(reason)\", ServerName \"\")\(more)")
        }
    }
}
