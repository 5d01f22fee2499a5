/// Bounds of what clients may make the server hold or wait for.
package struct HTTPServerLimits: Sendable {
    /// Connections at a time; more are closed at once.
    package var connectionsMax = 20_000
    /// Bytes of a request head. etcd takes about 1 MB (v2-keys.md §18).
    package var headBytesMax = 1 << 20
    package var headFieldsMax = 256
    /// Bytes of a request body; above it the responder is told `tooLarge` and the connection ends after the answer.
    package var bodyBytesMax = 10 << 20
    /// Connections of encrypted ports that have not finished their handshake; of more, the oldest is closed.
    package var handshakesMax = 1024
    /// Seconds from the connection to the end of its handshake.
    package var handshakeSecondsMax = 10
    /// Seconds from the first byte of a request (or the start of the connection) to the end of its head.
    package var headSecondsMax = 30
    /// Seconds from the end of the head to the end of the body.
    package var bodySecondsMax = 300
    /// Seconds a connection may stay open between two requests. Longer than common client pools keep theirs (Go: 90),
    /// so that it is the client who closes.
    package var idleSecondsMax = 300
    /// Seconds a client may take no byte of an answer that waits for it.
    package var writeSecondsMax = 60
    /// Bytes that may wait to be sent on a stream before the next chunk ends it.
    package var unsentStreamBytesMax = 512 << 10
    /// The size of the `MemoryBudget` that a listener makes when it is not given one.
    package var heldBytesMax = MemoryBudget.defaultMaxBytes
    /// Bytes of large request bodies, those longer than `smallBytesMax`, that are in service at a time, from their first byte to their answer.
    /// The clients of others wait. Those of up to 3 MiB have half as much for themselves.
    package var largeBodiesBytesMax = MemoryBudget.defaultMaxBodyBytes
    /// Seconds a client waits for that; then it is refused with 503.
    package var largeBodyWaitSecondsMax = 60
    /// Seconds a large body has to arrive while others wait.
    package var largeBodySecondsMax = 10

    package init() {}

    /// Bytes of requests that are held while an earlier one is answered; then the connection is read no more. What comes last may be 128 KiB longer.
    static let pipelinedBytesMax = 64 << 10
    /// Beyond so many bytes unsent on a connection its next request waits. Not below the longest answer that leaves in one write.
    static let unsentBytesMax = 17 << 10
    static let smallBytesMax = 64 << 10
    /// Of a long answer, what the system takes without having sent it. It takes more only when half of that is gone, and by this the server sees that a
    /// slow client still reads.
    package static let notSentBytesMax = 512 << 10
    /// Seconds without a byte of a large body while others wait for its place: some ask leave to send one and then do not.
    static let largeBodySilenceMax = 2
    /// A request in service up to this size is part of the fixed cost of a connection, which `connectionsMax` bounds.
    static let unchargedRequestBytesMax = 8 << 10
    /// Bytes of a chunk-size line with its extensions, and of all trailers: both are thrown away.
    static let chunkLineBytesMax = 256
    static let trailerBytesMax = 8 << 10
    /// Seconds in which the rest of a refused request is read and thrown away, so that the answer is not destroyed by
    /// the reset which closing with unread bytes causes.
    static let lingerSeconds = 5
    /// Bodies up to here are copied behind the head and leave in one write.
    static let inlineBodyBytesMax = 16 << 10
}
