/// Bounds of what clients may make the server hold or do.
package struct GRPCLimits: Sendable {
    /// Bytes of a message; `--max-request-bytes` and 512 KiB for what is around the request.
    package var messageBytesMax = 2 << 20
    /// Calls at a time on one connection, those included whose client is gone while somebody still works on them.
    package var callsMax = 16_384
    /// Bytes of a request's head.
    package var headBytesMax = 64 << 10
    /// Seconds in which a client takes no byte of what waits for it; then it is closed.
    package var writeSecondsMax = 60
    /// Frames in a second that bring nothing (pings, settings, cancelled calls), beside four for each frame that was sent.
    package var idleFramesMax = 2_000
    /// A client of which nothing has come for so many seconds is sent a ping (`--grpc-keepalive-interval`); 0: never.
    package var keepAliveSeconds = 7200
    /// And is closed when nothing comes for so many more (`--grpc-keepalive-timeout`); 0: no pings either, as in etcd.
    package var keepAliveTimeoutSeconds = 20

    package init() {}

    /// Bytes that a client may send ahead, on each call and on the connection: what has come is counted only when half of it is used up.
    static let callWindow = 256 << 10
    static let connectionWindow = 1 << 20
    /// Bytes of a frame that we take; the least that can be said.
    static let frameBytesMax = 16 << 10
    /// A call with more unsent is not writable until it is down to `writableBytes`.
    static let unsentBytesMax = 64 << 10
    static let writableBytes = 16 << 10
    /// The approximate memory of an open call and its responder's objects, without its headers.
    static let callOverheadBytes = 768
    /// A request in service counts as state up to this size, and as backlog above it.
    static let smallRequestBytes = 4 << 10
    /// What is given to the socket at a time; encryption keeps a buffer as long as the longest write.
    static let writeBytes = 64 << 10
    static let sealedWriteBytes = 24 << 10
    /// So long the acknowledgement of a ping may wait for an answer to go with; clients wait for seconds.
    static let pingMillisecondsMax: Int64 = 20
    /// Then other connections have a turn.
    static let turnBytes = 1 << 20
}
