import ClientAPI
import HTTPTransport
import NIOCore

/// An HTTP handler that is given as a closure.
final class PortHandler: HTTPResponder {
    private let serve: (HTTPRequest, HTTPExchange) -> Void

    init(_ serve: @escaping (HTTPRequest, HTTPExchange) -> Void) { self.serve = serve }

    func respond(to request: HTTPRequest, on exchange: HTTPExchange) { serve(request, exchange) }

    /// Responds with 503.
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
