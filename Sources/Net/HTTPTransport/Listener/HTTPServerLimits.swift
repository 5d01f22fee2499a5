/// Limits on the memory and time that clients can make the HTTP server spend.
package struct HTTPServerLimits: Sendable {
    /// Limit on concurrent connections. A further one replaces an `EvictableConnection`, or is closed.
    package var maxConnections = 20_000
    /// The port serves only probes and metrics. It takes no request body.
    /// All its connections count as idle, because anyone could keep them busy with requests whose responses are never
    /// read.
    package var isMetricsPort = false
    /// Size limit of a request head. etcd accepts about 1 MB.
    package var maxHeadBytes = 1 << 20
    package var maxHeadFields = 256
    /// Size limit of a request body. Above it the responder sees `tooLarge`, and the connection closes after the
    /// response.
    package var maxBodyBytes = 10 << 20
    /// A higher limit for the bodies of requests whose target starts with `prefix`.
    package var largerBodies: (prefix: [UInt8], maxBytes: Int)?
    /// Sets `SO_REUSEPORT`, so that several processes can listen on one port.
    package var reusesPort = false
    /// Limit on TLS handshakes in progress, of which one host gets half. Further ones wait.
    package var maxHandshakes = 1024
    /// Time from accepting a connection to the end of its TLS handshake, without the time in which the client waits.
    package var handshakeTimeoutSeconds = 10
    /// Time from the first byte of a request, or the start of the connection, to the end of the head.
    package var headTimeoutSeconds = 30
    /// Time from the end of the head to the end of the body.
    package var bodyTimeoutSeconds = 300
    /// Time a connection may be idle between requests. It is longer than the timeout of common client pools (Go: 90 s),
    /// so that the client closes first.
    package var idleTimeoutSeconds = 300
    /// Time a client may go without reading any byte of a pending response.
    package var writeTimeoutSeconds = 60
    /// Limit on the unsent bytes of a stream. Above it the next chunk closes the connection.
    package var maxUnsentStreamBytes = 512 << 10
    /// The size of the `MemoryBudget` that a listener creates if it is not given one.
    package var maxBufferedBytes = MemoryBudget.defaultMaxBytes

    package init() {}

    func maxBodyBytes(of request: HTTPRequest) -> Int {
        if isMetricsPort { return 0 }
        guard let (prefix, maxBytes) = largerBodies, maxBytes > maxBodyBytes else { return maxBodyBytes }
        let hasPrefix = request.withTarget { target in
            target.count >= prefix.count && prefix.indices.allSatisfy { target[$0] == prefix[$0] }
        }
        return hasPrefix ? maxBytes : maxBodyBytes
    }

    /// The most that one turn of the event loop reads from a client's socket.
    static let maxPipelinedBytes = 64 << 10
    /// Above this many unsent bytes the connection's next request waits. It must not be below the largest single-write
    /// response.
    static let writeHighWatermark = 17 << 10
    /// `TCP_NOTSENT_LOWAT` for a large response. The kernel accepts more bytes only when half of this has been sent,
    /// which lets the server see that a slow client is still reading.
    package static let maxKernelUnsentBytes = 128 << 10
    /// A request in service up to this size is part of the fixed cost of a connection, which `maxConnections` bounds.
    static let maxUnchargedRequestBytes = 8 << 10
    /// Time during which the rest of a rejected request is read and discarded. Closing with unread input would send a
    /// TCP reset, which can destroy the response.
    static let lingerSeconds = 5
    /// A body up to this size is copied after the head and sent in the same write.
    static let maxInlineBodyBytes = 16 << 10
}
