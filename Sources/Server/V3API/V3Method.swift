import APICommon
import HTTPTransport
import NIOCore

/// The response side of a streaming call, independent of the transport. Confined to the event loop.
protocol ResponseStream: AnyObject {
    /// False while the client is not reading (backpressure). Nothing is dropped;
    /// `RequestStream.responsesBecameWritable` signals the end.
    var isWritable: Bool { get }
    /// Queues an encoded message until the next `flush` or `finish`.
    func send(_ message: ByteBuffer)
    func flush()
    /// Ends the call. Later calls have no effect.
    func finish(_ error: V3Error?)
    /// The format in which `send(_:events:)` takes events; nil for protobuf.
    var eventFormat: JSONTranscoder? { get }
    /// Like `send`, for a `WatchResponse` whose events other calls may be sending too.
    func send(_ message: ByteBuffer, events: [OutputPiece])
    /// Stops the delivery of requests until a matching `resumeRequests`, so that a handler with many requests in
    /// progress slows the client down instead of ending the call.
    func pauseRequests()
    /// Waiting requests are delivered in a later event-loop tick.
    func resumeRequests()
}

extension ResponseStream {
    var eventFormat: JSONTranscoder? { nil }
}

/// The handler of a streaming call's requests. Cancellation is reported through the call's `Caller`.
protocol RequestStream: AnyObject {
    /// Receives an encoded message.
    func receive(_ message: ByteBuffer)
    /// The client has finished sending and still reads responses.
    func inputEnded()
    /// Called when `ResponseStream.isWritable` is true again after it was false.
    func responsesBecameWritable()
}

extension RequestStream {
    func inputEnded() {}
    func responsesBecameWritable() {}
}

/// A v3 method: its handler and its JSON mapping. A class, so that a lookup copies nothing.
final class V3Method {
    typealias Serve = (ByteBuffer, Caller, @escaping UnaryCompletion) -> Void
    typealias Open = (Caller, any ResponseStream) -> any RequestStream

    enum Handler {
        case unary(Serve)
        case stream(Open)

        /// A unary handler that either throws or calls its completion.
        static func throwing(_ serve: @escaping (ByteBuffer, Caller, @escaping UnaryCompletion) throws(V3Error) -> Void)
            -> Self
        {
            .unary { message, caller, completion in
                do throws(V3Error) { try serve(message, caller, completion) } catch { completion(.failure(error)) }
            }
        }
    }

    /// The gRPC path, such as `/etcdserverpb.KV/Range`.
    let name: String
    /// The gateway paths under `/v3/`; empty for a gRPC-only method.
    let paths: [String]
    let handler: Handler
    let json: JSONTranscoder

    init(name: String, paths: [String], handler: Handler, json: JSONTranscoder) {
        self.name = name
        self.paths = paths
        self.handler = handler
        self.json = json
    }
}
