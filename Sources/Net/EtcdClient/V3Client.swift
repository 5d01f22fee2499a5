import EtcdProto
import GRPCTransport
import HTTPTransport
import SwiftProtobuf

/// A client of the v3 API. Its caller chooses the member for each call, and decides about retries. Copies share their connections.
///
/// The methods throw `InvalidResponse` and the errors of `GRPCClient.call`. A timeout includes the time to connect.
package struct V3Client: Sendable {
    /// A valid gRPC response without the message that the method returns.
    package struct InvalidResponse: Error, CustomStringConvertible {
        package let description = "the server did not return a valid v3 API response"
    }

    package let grpc: GRPCClient
    /// The timeout for one connection attempt.
    package let dialTimeout: Duration
    private let metadata: HTTPClientHeaders
    /// The authentication token; nil without a user.
    package var token: String?
    /// Runs on the response of `call` before it is decoded.
    package var checkResponse: @Sendable ([UInt8]) throws -> Void = { _ in }

    /// - Parameter metadata: Sent with every call.
    package init(http: HTTPClient, maxMessageBytes: Int, dialTimeout: Duration, metadata: HTTPClientHeaders = [:]) {
        grpc = GRPCClient(http: http, maxMessageBytes: maxMessageBytes)
        self.dialTimeout = dialTimeout
        self.metadata = metadata
    }

    /// Returns a new token, or nil if authentication is off.
    package func logIn(as user: (name: String, password: String), at url: HTTPURL, timeout: Duration) async throws -> String? {
        var request = Etcdserverpb_AuthenticateRequest()
        request.name = user.name
        request.password = user.password
        // etcd rejects a login with an expired token.
        var anonymous = self
        anonymous.token = nil
        do {
            return try await anonymous.call(.authenticate, request, at: url, timeout: timeout).token
        } catch GRPCClient.Failure.status(_, let message) where message.contains("authentication is not enabled") {
            return nil
        }
    }

    package func call<Request, Response>(_ method: RPC<Request, Response>, _ request: Request, at url: HTTPURL, timeout: Duration)
        async throws -> Response
    {
        var response: Response?
        try await stream(method, [request], at: url, timeout: timeout) { bytes in
            guard response == nil else { throw InvalidResponse() }
            try checkResponse(bytes)
            response = try method.decode(bytes)
            return true
        }
        guard let response else { throw InvalidResponse() }
        return response
    }

    /// Sends the requests, and passes each encoded response to `consume`, until it returns false or the server ends the stream.
    package func stream<Request, Response>(
        _ method: RPC<Request, Response>, _ requests: [Request], at url: HTTPURL, timeout: Duration?,
        _ consume: ([UInt8]) async throws -> Bool
    ) async throws {
        var metadata = metadata
        if let token { metadata.append("token", token) }
        if method.isWatch, metadata["hasleader"] == nil { metadata.append("hasleader", "true") }
        try await grpc.call(
            url.with(target: "/etcdserverpb." + method.path), metadata: metadata,
            messages: requests.map { try $0.serializedBytes() }, halfCloses: !method.isWatch, isIdempotent: method.isIdempotent,
            deadlines: HTTPClientDeadlines(connect: dialTimeout, total: timeout), consume)
    }
}

extension RPC {
    package func decode(_ bytes: [UInt8]) throws -> Response {
        guard let response = try? Response(serializedBytes: bytes) else { throw V3Client.InvalidResponse() }
        return response
    }
}
