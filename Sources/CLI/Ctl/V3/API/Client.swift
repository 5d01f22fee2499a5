import EtcdClient
import GRPCTransport
import GoCompat
import HTTPTransport

/// The namespace of the v3 commands.
package enum V3 {}

extension V3 {
    /// A server address.
    package struct Endpoint: Equatable, Sendable {
        /// The address as the user wrote it.
        package let text: String
        package let url: HTTPURL

        package func explain(_ error: any Error) -> String { "\(text): \(url.explain(error))" }
    }

    /// A `V3Client` with failover: each call goes to the first endpoint that responds.
    package struct Client: Sendable {
        /// Large, because a range response can contain every key.
        static let maxMessageBytes = 1 << 30
        private static let retryDelay = Duration.milliseconds(100)

        package internal(set) var endpoints: [Endpoint]
        var base: V3Client
        /// The timeout for a whole call.
        package let callTimeout: Duration
        /// Reports why an endpoint is skipped.
        let logFailover: @Sendable (String) -> Void

        /// For the routes beside the v3 API, with the same TLS policy.
        package var http: HTTPClient { base.grpc.http }
        package var dialTimeout: Duration { base.dialTimeout }
        package var token: String? { base.token }

        /// Returns a client that uses only this endpoint.
        func at(_ endpoint: Endpoint) -> Client {
            var client = self
            client.endpoints = [endpoint]
            return client
        }

        /// Moves the first endpoint to the end of the list.
        mutating func rotateEndpoints() { endpoints = Array(endpoints.dropFirst() + endpoints.prefix(1)) }

        /// - Parameter timeout: The timeout for all attempts together; defaults to `callTimeout`.
        /// - Throws: `CallError` or `CancellationError`.
        package func call<Request, Response>(
            _ method: RPC<Request, Response>, _ request: Request = Request(), timeout: Duration? = nil
        ) async throws -> Response {
            let deadline = ContinuousClock.now + (timeout ?? callTimeout)
            return try await attempt(method, until: deadline) { endpoint in
                try await base.call(method, request, at: endpoint.url, timeout: deadline - .now)
            }
        }

        /// Returns a client with a token for this user, if there is one and authentication is on.
        func authenticated(as user: Credentials?) async throws -> Client {
            guard let user else { return self }
            let deadline = ContinuousClock.now + callTimeout
            var client = self
            do {
                client.base.token = try await attempt(.authenticate, until: deadline) { endpoint in
                    try await base.logIn(as: user, at: endpoint.url, timeout: deadline - .now)
                }
            } catch let failure as CallError {
                throw CommandError(v3: failure.description, status: CommandError.badConnection)
            }
            return client
        }

        /// Passes each message of a stream to `consume`, until it returns false or the server ends the stream.
        ///
        /// - Parameters:
        ///   - requests: All messages that the client sends on the stream.
        ///   - timeout: The timeout for the whole stream; nil for none.
        func stream<Request, Response>(
            _ method: RPC<Request, Response>, _ requests: [Request], timeout: Duration? = nil,
            _ consume: (Response) async throws -> Bool
        ) async throws {
            let deadline = ContinuousClock.now + (timeout ?? callTimeout)
            try await attempt(method, until: deadline) { endpoint in
                try await base.stream(method, requests, at: endpoint.url, timeout: timeout) {
                    try await consume(method.decode($0))
                }
            }
        }

        /// Tries the endpoints in rotation until one is reachable or the deadline passes.
        private func attempt<Request, Response, Value: Sendable>(
            _ method: RPC<Request, Response>, until deadline: ContinuousClock.Instant, _ body: (Endpoint) async throws -> Value
        ) async throws -> Value {
            var reportedEndpoints: Set<String> = []
            while true {
                for endpoint in endpoints {
                    do {
                        return try await Self.translatingErrors(at: endpoint, body)
                    } catch let error as HTTPClientError {
                        if case .timedOut(.total, _) = error { throw CallError.deadlineExceeded }
                        guard error.isConnectFailure || method.isIdempotent else {
                            throw CallError.connectionLost(error.description)
                        }
                        if reportedEndpoints.insert(endpoint.text).inserted { logFailover(endpoint.explain(error)) }
                    } catch CallError.rejected(CallError.unavailable, let message)
                        where endpoints.count > 1
                        && (method.isIdempotent || message == CallError.noConnectionMessage && !method.isWatch)
                    {
                        if reportedEndpoints.insert(endpoint.text).inserted { logFailover("\(endpoint.text): \(message)") }
                    }
                }
                guard ContinuousClock.now + Self.retryDelay < deadline else { throw CallError.deadlineExceeded }
                try await Task.sleep(for: Self.retryDelay)
            }
        }

        private static func translatingErrors<Value>(at endpoint: Endpoint, _ body: (Endpoint) async throws -> Value) async throws
            -> Value
        {
            do {
                return try await body(endpoint)
            } catch is V3Client.InvalidResponse {
                throw CallError.invalidResponse("\(endpoint.text) did not return a valid v3 API response")
            } catch GRPCClient.Failure.status(let code, let message) {
                throw CallError.rejected(
                    code: code, message: String(decoding: GoText.percentDecoded(message.utf8), as: UTF8.self))
            } catch let failure as GRPCClient.Failure {
                throw CallError.invalidResponse(
                    "\(endpoint.text): \(failure); check the scheme and the port, and that any proxy forwards HTTP/2")
            }
        }
    }
}
