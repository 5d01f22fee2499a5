import NIOCore

/// The settings of the v2 proxy.
package struct ProxyConfiguration: Sendable {
    /// Forwards only GET requests.
    package var isReadOnly = false
    /// The time for which a failed endpoint is skipped.
    package var failureWait = TimeAmount.seconds(5)
    /// The interval between refreshes of the member list. While no member is known it is one second, unless this value
    /// is below 30 s.
    package var refreshInterval = TimeAmount.seconds(30)
    /// The timeout for connecting to a member.
    package var dialTimeout = TimeAmount.seconds(1)
    /// The timeout for writing a request to the socket.
    package var writeTimeout = TimeAmount.seconds(5)
    /// The timeout between two chunks of a response; nil for none, which watches need.
    package var readTimeout: TimeAmount?
    /// The maximum number of connections to members, active and idle together.
    package var maxConnections = 16_384

    package init() {}

    /// The maximum number of idle connections per endpoint.
    static let maxIdleConnections = 128
    static let maxIdleSeconds: Int64 = 90
    /// The most that is read from a member before the client has accepted the previous chunk.
    static let chunkBytes = 32 << 10
}
