/// Limits on the memory and work that gRPC clients can make the server spend.
package struct GRPCLimits: Sendable {
    /// Size limit of a request message: `--max-request-bytes` plus 512 KiB for gRPC overhead.
    package var maxMessageBytes = 2 << 20
    /// Limit on concurrent calls per connection, including cancelled ones that the responder still holds.
    package var maxCalls = 16_384
    /// Size limit of the request headers.
    package var maxHeaderListBytes = 64 << 10
    /// Time a client may go without reading any pending byte before it is closed.
    package var writeTimeoutSeconds = 60
    /// Limit per second on frames that do no useful work (PING, SETTINGS, the reset of a new stream), plus four for each frame sent.
    package var maxOverheadFrames = 2_000
    /// Idle time after which a client is sent a PING (`--grpc-keepalive-interval`); 0 disables it.
    package var keepAliveSeconds = 7200
    /// Further idle time after which the client is closed (`--grpc-keepalive-timeout`); 0 also disables pings, as in etcd.
    package var keepAliveTimeoutSeconds = 20
    /// The shortest interval at which a client may ping while it is sent nothing (`--grpc-keepalive-min-time`); 0 allows any.
    package var minPingNanoseconds: Int64 = 0

    package init() {}

    /// The receive window of an admitted plain HTTP body. A client may also exceed any stream's window by this much, since it may
    /// send before it knows the SETTINGS.
    static let streamWindow = 256 << 10
    /// The receive window of a connection. It is always reopened, or waiting calls would block the admitted ones.
    static let connectionWindow = 1 << 20
    /// SETTINGS_MAX_FRAME_SIZE, at the smallest value that HTTP/2 allows.
    static let maxFrameBytes = 16 << 10
    /// A call with more unsent bytes is not writable until they fall to `writeLowWatermark`.
    static let writeHighWatermark = 64 << 10
    static let writeLowWatermark = 16 << 10
    /// The approximate memory of an open call and its responder's objects, without its headers.
    static let callOverheadBytes = 2 << 10
    static let plainRequestOverheadBytes = 3 << 10
    /// A request up to this size is part of that.
    static let smallRequestBytes = 384
    /// Bytes per socket write. It is smaller for TLS, because NIOSSL keeps a buffer as large as its largest write.
    static let writeBytes = 64 << 10
    static let tlsWriteBytes = 24 << 10
    /// Bytes per socket write while many sockets are full, each of which keeps its last write allocated.
    static let shortWriteBytes = 4000
    /// A header list that repeats indexed fields counts against `maxOverheadFrames` once for each multiple of this size.
    static let headerBytesPerOverheadFrame = 4 << 10
    /// Further plain HTTP requests that arrive together wait for their turn, as pipelined ones do.
    static let maxBurstRequests = 16
    /// The work that all connections together may cause before they yield the event loop: the bytes read and written in
    /// decompression, and `messageCostBytes` for each message of a call after its first.
    static let inputBytesPerTurn = 128 << 10
    static let messageCostBytes = 256
    /// So many messages of a read need no turn, so that the keep-alives of a quiet connection do not wait for a flood.
    static let freeMessagesPerRead = 16
    /// After this many bytes a connection yields the event loop to others.
    static let maxBytesPerTick = 1 << 20
}
