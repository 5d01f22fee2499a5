import NIOCore

/// The transport below an `HTTPExchange`: an HTTP/1.1 connection, or one stream of an HTTP/2 connection.
///
/// The carrier decodes the request and passes it to the exchange, which decides about admission and calls the
/// responder. The exchange passes the response back, and the carrier frames it. Confined to the listener's event loop.
package protocol HTTPCarrier: AnyObject {
    var account: MemoryAccount { get }
    /// See `HTTPExchange.responderState`.
    var responderState: AnyObject? { get set }
    /// Whether the client has half-closed its connection.
    var isInputClosed: Bool { get }
    /// A request in service up to this size is part of the carrier's fixed cost.
    var maxUnchargedRequestBytes: Int { get }

    /// Makes `successor` the exchange of the request in service.
    func replaceExchange(with successor: HTTPExchange)
    /// Continues with the request body, which has waited for memory.
    func resumeInput()
    /// Discards the rest of the client's input, which cannot be followed by another request.
    func discardInput()

    /// Writes a head with the whole body, which may be empty. `endResponse` follows.
    ///
    /// - Parameter sent: Called once the socket has accepted the body, or never will.
    func write(_ head: ResponseHead, body: ByteBuffer, sent: (() -> Void)?)
    /// Writes the head of a response whose body follows in parts.
    func startStream(_ head: ResponseHead, hasBody: Bool)
    /// Writes a part of the body.
    ///
    /// - Parameter sent: Receives whether the socket has accepted it.
    func write(_ pieces: [OutputPiece], sent: (@Sendable (Bool) -> Void)?)
    func flush()
    /// Whether more than so many bytes remain unsent even after a flush.
    func hasBacklog(beyond bytes: Int) -> Bool
    /// Completes the response. The exchange has ended.
    func endResponse()

    /// Charges the carrier's buffers and `HTTPExchange.inputBytes` to the account.
    ///
    /// - Parameter exactly: Also counts small amounts of unsent bytes, which may be expensive to query.
    func updateMemoryCharge(exactly: Bool)
    /// Ends the exchange for its memory.
    func evict()
    /// Ends the exchange, and discards unsent output.
    func abort()
}

/// The status and the header fields of a response, without those that frame its body.
package struct ResponseHead {
    package let status: HTTPStatus
    package let fields: HTTPFieldList
    /// Nil if the length is unknown, or the status has no body.
    package let contentLength: UInt64?
}

/// The length of a request body, as its head announces it.
package enum BodyLength: Equatable {
    case none
    case bytes(Int)
    /// The body is chunked, or ends with its HTTP/2 stream.
    case unknown
}
