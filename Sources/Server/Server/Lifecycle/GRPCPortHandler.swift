import HTTPTransport
import NIOCore

/// The HTTP handler for `--listen-client-urls` while `--listen-client-http-urls` is set.
///
/// etcd then serves only gRPC there. The routes below `/etclite/` stay, because `etclitectl` calls them at its gRPC endpoints.
final class GRPCPortHandler: HTTPResponder {
    private let clients: any HTTPResponder

    init(_ clients: any HTTPResponder) { self.clients = clients }

    func respond(to request: HTTPRequest, on exchange: HTTPExchange) {
        if request.target.hasPrefix("/etclite/") { return clients.respond(to: request, on: exchange) }
        exchange.respond(.notFound, .text, body: .init(string: "404 page not found; use a URL of --listen-client-http-urls\n"))
    }
}
