import ClientAPI
import HTTPTransport

/// The handler for `--listen-metrics-urls`: serves only `/metrics` and the probes.
final class MetricsHandler: HTTPResponder {
    private let clients: ClientRouter

    init(_ clients: ClientRouter) { self.clients = clients }

    func respond(to request: HTTPRequest, on exchange: HTTPExchange) { clients.respondOnMetricsPort(to: request, on: exchange) }
}
