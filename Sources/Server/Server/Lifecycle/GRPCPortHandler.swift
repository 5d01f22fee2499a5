import HTTPTransport
import NIOCore

/// The HTTP handler for `--listen-client-urls` while `--listen-client-http-urls` is set.
///
/// etcd then serves only gRPC there. `etclitectl` uses the JSON gateway instead of gRPC, so its paths stay available.
final class GRPCPortHandler: HTTPResponder {
    private let clients: any HTTPResponder
    private static let prefixes = ["/v3/", "/etclite/"]

    init(_ clients: any HTTPResponder) { self.clients = clients }

    func respond(to request: HTTPRequest, on exchange: HTTPExchange) {
        if Self.prefixes.contains(where: request.target.hasPrefix) { return clients.respond(to: request, on: exchange) }
        exchange.respond(.notFound, .text, body: .init(string: "404 page not found; use a URL of --listen-client-http-urls\n"))
    }
}
