import HTTPTransport
import Logging
import NIOCore
import NIOHTTP1

/// The v2 proxy: forwards HTTP requests, without interpreting them, to a cluster of which this process is not a member.
/// Confined to its event loop, on which the listeners also run.
package final class ProxyHandler: HTTPResponder {
    package let endpoints: ProxyEndpoints
    let connections: MemberConnectionPool
    let metrics = ProxyMetrics()
    /// This process's value of the `Via` field, by which it recognises a request that has come back to it (RFC 9110
    /// §7.6.3).
    let via = "1.1 etclite-" + String(UInt64.random(in: .min ... .max), radix: 16)
    private let configuration: ProxyConfiguration
    private let policy: BrowserPolicy
    private let writeProcessMetrics: (inout ByteBuffer) -> Void
    private let loop: any EventLoop
    private let fetch: @Sendable () async -> [String]?
    private var isClosed = false

    private static let defaultRefreshInterval = TimeAmount.seconds(30)

    /// - Parameters:
    ///   - http: Dials the members.
    ///   - writeProcessMetrics: Writes the process metrics for `/metrics`.
    ///   - fetch: Fetches all client URLs from the cluster; nil if no member responds. Calls never overlap.
    package init(
        _ configuration: ProxyConfiguration, policy: BrowserPolicy, http: HTTPClient, log: Logger, loop: any EventLoop,
        writeProcessMetrics: @escaping (inout ByteBuffer) -> Void, fetch: @escaping @Sendable () async -> [String]?
    ) {
        self.configuration = configuration
        self.policy = policy
        self.writeProcessMetrics = writeProcessMetrics
        self.loop = loop
        self.fetch = fetch
        endpoints = ProxyEndpoints(failureWait: configuration.failureWait, log: log)
        connections = MemberConnectionPool(configuration, http: http, loop: loop)
    }

    /// Refreshes the member list now and then periodically.
    package func start() {
        guard !isClosed else { return }
        loop.makeFutureWithTask(fetch).assumeIsolated().whenSuccess(updateEndpoints)
    }

    package func close() {
        isClosed = true
        connections.close()
    }

    private func updateEndpoints(_ urls: [String]?) {
        guard !isClosed else { return }
        // If no member responded, keep the known endpoints: they may still work.
        if let urls {
            endpoints.replace(urls)
            connections.retainIdle(only: urls)
        }
        let needsFastRetry = endpoints.all.isEmpty && configuration.refreshInterval >= Self.defaultRefreshInterval
        loop.assumeIsolated().scheduleTask(in: needsFastRetry ? .seconds(1) : configuration.refreshInterval, start)
    }

    package func respond(to request: HTTPRequest, on exchange: HTTPExchange) {
        exchange.setCommonFields(policy.fields(for: request))
        guard policy.disallowedHost(in: request) == nil else {
            return Self.reject(exchange, .misdirectedRequest, "the Host field is not allowed by --host-whitelist")
        }
        guard request.verb != .post || policy.allowsOrigin(of: request) else {
            return Self.reject(exchange, .forbidden, "the origin is not allowed by --cors")
        }
        let path = String(request.target.prefix { $0 != "?" })
        if path == "/metrics" { return respondWithMetrics(on: exchange) }
        if request.verb == .options { return exchange.respond(.ok, nil) }
        guard !configuration.isReadOnly || request.verb == .get else { return exchange.respond(.notImplemented, nil) }
        // Members do not support tunnelling either.
        if request.method == "CONNECT" {
            let fields = [("X-Content-Type-Options", "nosniff")]
            return exchange.respond(.notFound, .text, body: ByteBuffer(string: "404 page not found\n"), fields: fields)
        }
        if path == "/v2/config/local/proxy" { return respondWithEndpoints(to: request, on: exchange) }
        if request.values(of: "via").contains(where: { $0.contains(via) }) {
            return Self.reject(
                exchange, HTTPStatus(UInt16(HTTPResponseStatus.loopDetected.code)),
                "the request has come back to this proxy")
        }
        metrics.recordRequest(request.verb)
        if request.bodyState == .tooLarge {
            return Self.reject(exchange, .payloadTooLarge, "failed to read request body: it is too large")
        }
        let urls = endpoints.available()
        guard !urls.isEmpty else {
            metrics.recordDrop(request.verb, .zeroEndpoints)
            return Self.reject(exchange, .serviceUnavailable, "zero endpoints currently available")
        }
        Forwarding(request, on: exchange, to: urls, proxy: self).begin()
    }

    /// - Parameter reason: A message of the proxy itself that needs no JSON escaping.
    static func reject(_ exchange: HTTPExchange, _ status: HTTPStatus, _ reason: String) {
        exchange.respond(status, .json, body: ByteBuffer(string: "{\"message\":\"httpproxy: \(reason)\"}"))
    }

    private func respondWithMetrics(on exchange: HTTPExchange) {
        var page = ByteBuffer()
        metrics.write(into: &page)
        writeProcessMetrics(&page)
        exchange.respond(.ok, .prometheus, body: page)
    }

    private func respondWithEndpoints(to request: HTTPRequest, on exchange: HTTPExchange) {
        guard request.verb == .get else {
            let fields = [("Allow", "GET"), ("X-Content-Type-Options", "nosniff")]
            return exchange.respond(
                .methodNotAllowed, .text, body: ByteBuffer(string: "Method Not Allowed\n"), fields: fields)
        }
        // Parsed URLs contain no quotes or control characters.
        let list = endpoints.available().map { "\"\($0.text)\"" }.joined(separator: ",")
        exchange.respond(.ok, .text, body: ByteBuffer(string: "{\"endpoints\":[\(list)]}\n"))
    }
}
