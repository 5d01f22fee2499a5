import Discovery
import HTTPTransport

extension EndpointURL {
    var address: Listener.Address {
        if let path = socketPath { return .unix(path: path) }
        // As in etcd, `localhost` means the IPv4 loopback address.
        return .tcp(host: host == "localhost" ? "127.0.0.1" : host, port: Int(port))
    }
}

extension ConnectionLimits {
    var transport: HTTPServerLimits {
        var limits = HTTPServerLimits()
        limits.maxConnections = maxConnections
        limits.maxBodyBytes = maxRequestBodyBytes
        limits.reusesPort = reusesPort
        limits.maxHeadBytes = maxHeaderBytes
        limits.maxHeadFields = maxHeaders
        limits.headTimeoutSeconds = max(1, headerTimeoutMilliseconds / 1000)
        limits.bodyTimeoutSeconds = max(1, bodyTimeoutMilliseconds / 1000)
        limits.idleTimeoutSeconds = max(1, idleTimeoutMilliseconds / 1000)
        return limits
    }
}
