/// Limits on the memory and work that gRPC clients can make the server spend.
package struct GRPCLimits: Sendable {
    /// Size limit of a request message: `--max-request-bytes` plus 512 KiB for gRPC overhead.
    package var maxMessageBytes = 2 << 20
    /// Limit on concurrent calls per connection, including cancelled ones that the responder still holds.
    package var maxCalls = 16_384
    /// `--max-concurrent-streams`. Clients that are told a limit let further calls wait. nghttp2 enforces it,
    /// and does not count cancelled calls (RFC 9113 §5.1.2).
    package var announcedMaxCalls: Int?
    /// Size limit of the request headers.
    package var maxHeaderListBytes = 64 << 10
    /// Time a client may go without reading any pending byte before it is closed.
    package var writeTimeoutSeconds = 60
    /// Idle time after which a client is sent a PING (`--grpc-keepalive-interval`); 0 disables it.
    package var keepAliveSeconds = 7200
    /// Further idle time after which the client is closed (`--grpc-keepalive-timeout`); 0 also disables pings, as in
    /// etcd.
    package var keepAliveTimeoutSeconds = 20
    /// The shortest interval at which a client may ping while it is sent nothing (`--grpc-keepalive-min-time`); 0
    /// allows any.
    package var minPingNanoseconds: Int64 = 0

    package init() {}

    /// The receive window of a connection.
    static let connectionWindow = 1 << 20
    /// A call with more unsent bytes is not writable until they fall to `writeLowWatermark`.
    static let writeHighWatermark = 64 << 10
    static let writeLowWatermark = 16 << 10
    /// The approximate memory of an open stream and its responder's objects, without its headers.
    static let callOverheadBytes = 2 << 10
    /// A request up to this size is part of that.
    static let smallRequestBytes = 384
    /// Bytes per socket write. It is smaller for TLS, because NIOSSL keeps a buffer as large as its largest write.
    static let writeBytes = 64 << 10
    static let tlsWriteBytes = 24 << 10
    /// Bytes per socket write while many sockets are full, each of which keeps its last write allocated.
    static let shortWriteBytes = 4000
    /// After this many bytes a connection yields the event loop to others.
    static let maxBytesPerTick = 1 << 20
}
