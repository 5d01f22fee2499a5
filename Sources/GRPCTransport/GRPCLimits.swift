/// Bounds of what clients may make the server hold or do.
package struct GRPCLimits: Sendable {
    /// Bytes of a message; `--max-request-bytes` and 512 KiB for what is around the request.
    package var messageBytesMax = 2 << 20
    /// Calls at a time on one connection, those included whose client is gone while somebody still works on them.
    package var callsMax = 16_384
    /// Bytes of a request's head.
    package var headBytesMax = 64 << 10
    /// Bytes that all connections may hold together: messages that arrive and answers that wait to be taken. Above it, long
    /// answers and messages that come in pieces or have to wait are refused. Connections that were slow for `slowSecondsMax` are closed then,
    /// the largest first; also above half of it, if somebody waits for room.
    package var heldBytesMax = 256 << 20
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
    /// Slow is who holds so much that it would be gone only after so many seconds at the pace of the last one.
    static let heldSecondsMax = 30
    static let slowSecondsMax = 5
    /// What is given to the socket at a time; encryption keeps a buffer as long as the longest write.
    static let writeBytes = 64 << 10
    static let sealedWriteBytes = 24 << 10
    /// So long the acknowledgement of a ping may wait for an answer to go with; clients wait for seconds.
    static let pingMillisecondsMax: Int64 = 20
    /// Then other connections have a turn.
    static let turnBytes = 1 << 20
}
