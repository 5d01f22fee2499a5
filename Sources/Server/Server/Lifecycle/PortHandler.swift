import ClientAPI
import HTTPTransport
import NIOCore

/// An HTTP handler that is given as a closure.
final class PortHandler: HTTPResponder {
    private let serve: (HTTPRequest, HTTPExchange) -> Void

    init(_ serve: @escaping (HTTPRequest, HTTPExchange) -> Void) { self.serve = serve }

    func respond(to request: HTTPRequest, on exchange: HTTPExchange) { serve(request, exchange) }

    /// Responds with 503 on the peer port until a joining member knows its ID, so that callers do not wait for it.
    static var unavailable: PortHandler { PortHandler { _, exchange in exchange.respond(.serviceUnavailable, nil) } }

    /// The handler for `--listen-client-urls` while `--listen-client-http-urls` is set.
    ///
    /// etcd then serves only gRPC there. The routes below `/etclite/` stay, because `etclitectl` calls them at its gRPC
    /// endpoints.
    static func grpcOnly(_ clients: ClientRouter) -> PortHandler {
        PortHandler { request, exchange in
            if request.target.hasPrefix("/etclite/") { return clients.respond(to: request, on: exchange) }
            exchange.respond(
                .notFound, .text, body: .init(string: "404 page not found; use a URL of --listen-client-http-urls\n"))
        }
    }
}

/// Queues requests on the peer port until its handler is ready, for at most the request timeout.
///
/// The port is bound early, so that an address conflict is detected before any data is written. Confined to the event
/// loop.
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
