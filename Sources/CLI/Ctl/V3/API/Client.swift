import EtcdProto
import GRPCTransport
import HTTPTransport
import SwiftProtobuf

extension V3 {
    /// A server address.
    package struct Endpoint: Equatable, Sendable {
        /// The address as the user wrote it.
        package let text: String
        package let url: HTTPURL
    }

    /// The v3 API client. Each call goes over gRPC to the first endpoint that responds. Copies share their connections.
    package struct Client: Sendable {
        /// Large, because a range response can contain every key.
        static let maxMessageBytes = 1 << 30
        private static let retryDelay = Duration.milliseconds(100)

        package private(set) var endpoints: [Endpoint]
        let grpc: GRPCClient
        /// The timeout for one connection attempt.
        package let dialTimeout: Duration
        /// The timeout for a whole call.
        package let callTimeout: Duration
        /// Reports why an endpoint is skipped.
        let logFailover: @Sendable (String) -> Void
        /// The authentication token; nil if no user is configured.
        package var token: String?

        /// For the routes beside the v3 API, with the same TLS policy.
        package var http: HTTPClient { grpc.http }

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
            _ method: Method<Request, Response>, _ request: Request = Request(), timeout: Duration? = nil
        ) async throws -> Response {
            let deadline = ContinuousClock.now + (timeout ?? callTimeout)
            return try await attempt(method, until: deadline) { endpoint in
                var message: Response?
                try await send(method, [request], to: endpoint, timeout: ContinuousClock.now.duration(to: deadline)) {
                    message = $0
                    return true
                }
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
                try await send(method, requests, to: endpoint, timeout: timeout, consume)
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
                        && (method.isIdempotent || message == CallError.noConnectionMessage && !method.isWatch)
                    {
                        if reportedEndpoints.insert(endpoint.text).inserted { logFailover("\(endpoint.text): \(message)") }
                    }
                }
                guard ContinuousClock.now + Self.retryDelay < deadline else { throw CallError.deadlineExceeded }
                try await Task.sleep(for: Self.retryDelay)
            }
        }

        private func send<Request, Response>(
            _ method: Method<Request, Response>, _ requests: [Request], to endpoint: Endpoint, timeout: Duration?,
            _ consume: (Response) async throws -> Bool
        ) async throws {
            var metadata: HTTPClientHeaders = ["user-agent": "etclitectl"]
            if let token { metadata.append("token", token) }
            if method.isWatch { metadata.append("hasleader", "true") }
            do {
                try await grpc.call(
                    endpoint.url.with(target: "/etcdserverpb." + method.path), metadata: metadata,
                    messages: requests.map(\.protobuf), halfCloses: !method.isWatch,
                    deadlines: HTTPClientDeadlines(connect: dialTimeout, total: timeout)
                ) { bytes in
                    guard let response = try? Response(serializedBytes: bytes) else { throw Self.invalidResponse(endpoint) }
                    return try await consume(response)
                }
            } catch GRPCClient.Failure.status(let code, let message) {
                throw CallError.rejected(code: code, message: Self.percentDecoded(message))
            } catch let failure as GRPCClient.Failure {
                throw CallError.invalidResponse(
                    "\(endpoint.text): \(failure); check the scheme and the port, and that any proxy forwards HTTP/2")
            }
        }

        private static func invalidResponse(_ endpoint: Endpoint) -> CallError {
            .invalidResponse("\(endpoint.text) did not return a valid v3 API response")
        }

        private static func percentDecoded(_ text: String) -> String {
            var (message, rest) = ([UInt8](), Array(text.utf8)[...])
            while let byte = rest.popFirst() {
                let escaped = byte == UInt8(ascii: "%") ? UInt8(String(decoding: rest.prefix(2), as: UTF8.self), radix: 16) : nil
                message.append(escaped ?? byte)
                if escaped != nil { rest = rest.dropFirst(2) }
            }
            return String(decoding: message, as: UTF8.self)
        }
    }
}
