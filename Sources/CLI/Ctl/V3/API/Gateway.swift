import EtcdProto
import HTTPTransport

extension V3 {
    /// A server address.
    struct Endpoint: Equatable, Sendable {
        /// The address as the user wrote it.
        let text: String
        let url: HTTPURL
    }

    /// The v3 API client. Each call is JSON over its own HTTP/1.1 connection, to the first endpoint that responds. A server
    /// without the JSON gateway gets the call again as a `GRPCExchange`.
    struct Gateway: Sendable {
        /// Large, because a range response can contain every key.
        static let maxBodyBytes = 1 << 30
        private static let retryDelay = Duration.milliseconds(100)

        private(set) var endpoints: [Endpoint]
        let http: HTTPClient
        /// The timeout for one connection attempt.
        let dialTimeout: Duration
        /// The timeout for a whole call.
        let callTimeout: Duration
        /// Reports why an endpoint is skipped.
        let logFailover: @Sendable (String) -> Void
        /// The authentication token; nil if no user is configured.
        var token: String?

        /// Returns a client that uses only this endpoint.
        func at(_ endpoint: Endpoint) -> Gateway {
            Gateway(
                endpoints: [endpoint], http: http, dialTimeout: dialTimeout, callTimeout: callTimeout, logFailover: logFailover,
                token: token)
        }

        /// Moves the first endpoint to the end of the list.
        mutating func rotateEndpoints() { endpoints = Array(endpoints.dropFirst() + endpoints.prefix(1)) }

        /// - Parameter timeout: The timeout for all attempts together; defaults to `callTimeout`.
        /// - Throws: `CallError` or `CancellationError`.
        func call<Request, Response>(
            _ method: Method<Request, Response>, _ request: Request = Request(), timeout: Duration? = nil
        ) async throws -> Response {
            let deadline = ContinuousClock.now + (timeout ?? callTimeout)
            return try await attempt(method, until: deadline) { endpoint in
                var deadlines = HTTPClientDeadlines(connect: dialTimeout)
                deadlines.total = ContinuousClock.now.duration(to: deadline)
                let response = try await http.response(
                    to: httpRequest(method, [request], endpoint, deadlines), maxBodyBytes: Self.maxBodyBytes)
                if Self.lacksGateway(status: response.status, response.body) {
                    var message: Response?
                    deadlines.total = ContinuousClock.now.duration(to: deadline)
                    let isCalled = try await GRPCExchange(gateway: self, method: method, endpoint: endpoint).run(
                        [request], deadlines
                    ) {
                        message = $0
                        return !method.isStreamed
                    }
                    if isCalled, let message { return message }
                }
                guard response.status == 200 else { throw Self.failure(status: response.status, response.body, endpoint) }
                let message: Response? =
                    try method.isStreamed ? GatewayJSON.message(inFrame: response.body) : GatewayJSON.message(in: response.body)
                guard let message else { throw Self.invalidResponse(endpoint) }
                return message
            }
        }

        /// Passes each message of a stream to `consume`, until it returns false or the server ends the stream.
        ///
        /// - Parameters:
        ///   - requests: All messages that the client sends on the stream.
        ///   - timeout: The timeout for the whole stream; nil for none.
        func stream<Request, Response>(
            _ method: Method<Request, Response>, _ requests: [Request], timeout: Duration? = nil,
            _ consume: (Response) async throws -> Bool
        ) async throws {
            let deadline = ContinuousClock.now + (timeout ?? callTimeout)
            try await attempt(method, until: deadline) { endpoint in
                let deadlines = HTTPClientDeadlines(connect: dialTimeout, total: timeout)
                try await http.withResponse(to: httpRequest(method, requests, endpoint, deadlines)) { head, body in
                    var lines = LineBuffer()
                    for try await chunk in body {
                        lines.append(chunk)
                        guard head.status == 200 else { continue }
                        while let line = lines.next() {
                            guard let message: Response = try GatewayJSON.message(inFrame: line) else {
                                throw Self.invalidResponse(endpoint)
                            }
                            guard try await consume(message) else { return }
                        }
                    }
                    if Self.lacksGateway(status: head.status, lines.rest),
                        try await GRPCExchange(gateway: self, method: method, endpoint: endpoint).run(
                            requests, deadlines, consume)
                    {
                        return
                    }
                    guard head.status == 200 else { throw Self.failure(status: head.status, lines.rest, endpoint) }
                }
            }
        }

        /// Tries the endpoints in rotation until one is reachable or the deadline passes.
        private func attempt<Request, Response, Value: Sendable>(
            _ method: Method<Request, Response>, until deadline: ContinuousClock.Instant, _ body: (Endpoint) async throws -> Value
        ) async throws -> Value {
            var reportedEndpoints: Set<String> = []
            while true {
                for endpoint in endpoints {
                    do {
                        return try await body(endpoint)
                    } catch let error as HTTPClientError {
                        if case .timedOut(.total, _) = error { throw CallError.deadlineExceeded }
                        guard error.isConnectFailure || method.isIdempotent else {
                            throw CallError.connectionLost(error.description)
                        }
                        if reportedEndpoints.insert(endpoint.text).inserted { logFailover("\(endpoint.text): \(error)") }
                    } catch CallError.rejected(CallError.unavailable, let message)
                        where endpoints.count > 1
                        && (method.isIdempotent || message == CallError.noConnectionMessage && !method.isStreamed)
                    {
                        if reportedEndpoints.insert(endpoint.text).inserted { logFailover("\(endpoint.text): \(message)") }
                    }
                }
                guard ContinuousClock.now + Self.retryDelay < deadline else { throw CallError.deadlineExceeded }
                try await Task.sleep(for: Self.retryDelay)
            }
        }

        private func httpRequest<Request, Response>(
            _ method: Method<Request, Response>, _ requests: [Request], _ endpoint: Endpoint, _ deadlines: HTTPClientDeadlines
        ) -> HTTPClientRequest {
            var headers: HTTPClientHeaders = ["User-Agent": "etclitectl", "Content-Type": "application/json"]
            if let token { headers.append("Authorization", token) }
            if method.requiresLeader { headers.append("Grpc-Metadata-hasleader", "true") }
            let base = endpoint.url.target.hasSuffix("/") ? String(endpoint.url.target.dropLast()) : endpoint.url.target
            return HTTPClientRequest(
                method: "POST", url: endpoint.url.with(target: "\(base)/v3/\(method.path)"), headers: headers,
                body: Array(requests.map(\.numericJSON).joined(separator: "\n".utf8)), deadlines: deadlines)
        }

        /// True for a 404 that is no error of the API. The server has then not processed the request.
        private static func lacksGateway(status: Int, _ body: [UInt8]) -> Bool {
            status == 404 && GatewayJSON.rejection(in: body) == nil
        }

        private static func invalidResponse(_ endpoint: Endpoint) -> CallError {
            .invalidResponse("\(endpoint.text) did not return a valid v3 API response")
        }

        private static func failure(status: Int, _ body: [UInt8], _ endpoint: Endpoint) -> CallError {
            if let rejection = GatewayJSON.rejection(in: body) { return rejection }
            let text = String(decoding: InputLine.trimmed(Array(body.prefix(500))), as: UTF8.self)
            let reason = status == 404 || text.isEmpty ? "the server does not provide this method of the v3 JSON gateway" : text
            return .invalidResponse("\(endpoint.text) returned HTTP \(status): \(reason)")
        }
    }
}
