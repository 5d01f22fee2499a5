import ClientAPI
import HTTPTransport
import NIOCore

/// Queues requests on the peer port until its handler is ready, for at most the request timeout.
///
/// The port is bound early, so that an address conflict is detected before any data is written. Confined to the event loop.
final class ReadyGate: HTTPResponder {
    private var inner: (any HTTPResponder)?
    private let queue: StartupQueue

    init(loop: any EventLoop, timeoutMilliseconds: Int) {
        queue = StartupQueue(loop: loop, timeoutMilliseconds: timeoutMilliseconds)
    }

    func open(_ responder: any HTTPResponder) {
        inner = responder
        queue.drain(to: responder)
    }

    func respond(to request: HTTPRequest, on exchange: HTTPExchange) {
        if let inner { return inner.respond(to: request, on: exchange) }
        queue.enqueue(request, on: exchange) { _ in exchange.respond(.serviceUnavailable, nil) }
    }
}
