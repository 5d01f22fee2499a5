import EtcdProto
import GRPCTransport
import HTTPTransport
import SwiftProtobuf
import Synchronization

/// The client of the v3 API. It chooses a living endpoint, notices a dead connection, and logs in again when its token
/// is rejected.
///
/// It repeats a write only if that was certainly not applied. See "Our own client" in docs/architecture/api.md.
///
/// Copies share their connections, their token and their choice of an endpoint. The methods throw `V3CallError` or
/// `CancellationError`. A timeout covers all attempts of a call, including the time to connect and to log in.
package struct V3Client: Sendable {
    package struct Settings: Sendable {
        /// The timeout for one connection attempt.
        package var dialTimeout = Duration.seconds(2)
        /// The default timeout of a call.
        package var callTimeout = Duration.seconds(5)
        package var maxMessageBytes = 4 << 20
        /// Nil for no pings.
        package var keepAlive: GRPCClient.KeepAlive? = GRPCClient.KeepAlive(
            interval: .seconds(10), timeout: .seconds(20))
        /// Whether a call waits out an outage until its timeout. Otherwise it tries each endpoint once.
        package var waitsForCluster = true
        /// Sent with every call.
        package var metadata: HTTPClientHeaders = [:]
        /// Runs on the response of `call` before it is decoded.
        package var checkResponse: @Sendable ([UInt8]) throws -> Void = { _ in }
        /// Receives the reason why an endpoint is skipped.
        package var report: @Sendable (String) -> Void = { _ in }

        package init() {}
    }

    private final class TokenStore: Sendable {
        let token: Mutex<String?>

        init(_ token: String?) { self.token = Mutex(token) }
    }

    /// The timeout of a call that waits for as long as the cluster is unavailable.
    package static let noTimeout = Duration.seconds(1 << 30)
    /// More than one, because each change of the users can invalidate a JWT that was just issued.
    private static let maxLoginsPerCall = 3

    private let settings: Settings
    private let grpc: GRPCClient
    private(set) var selector: EndpointSelector
    private var user: (name: String, password: String)?
    private var tokens: TokenStore

    /// - Parameter token: A token from elsewhere, which cannot be renewed.
    package init(endpoints: [V3Endpoint], http: HTTPClient, settings: Settings, token: String? = nil) {
        self.settings = settings
        grpc = GRPCClient(http: http, maxMessageBytes: settings.maxMessageBytes, keepAlive: settings.keepAlive)
        selector = EndpointSelector(endpoints, grpc: grpc, settings: settings)
        tokens = TokenStore(token)
    }

    /// In the given order.
    package var endpoints: [V3Endpoint] { selector.endpoints }
    /// For the routes beside the v3 API, with the same TLS policy.
    package var http: HTTPClient { grpc.http }
    package var dialTimeout: Duration { settings.dialTimeout }
    package var callTimeout: Duration { settings.callTimeout }
    /// Nil without a user, or if authentication was off at the last login.
    package var token: String? { tokens.token.withLock { $0 } }

    // MARK: Endpoints

    /// Returns a client that uses only this endpoint.
    package func at(_ endpoint: V3Endpoint) -> V3Client { using([endpoint]) }

    /// Returns a client that uses other endpoints of the same cluster.
    package func using(_ endpoints: [V3Endpoint]) -> V3Client {
        var client = self
        client.selector = EndpointSelector(endpoints, grpc: grpc, settings: settings)
        return client
    }

    /// Returns the endpoints, beginning with one that responds, for the routes beside the v3 API.
    package func endpointsByLiveness() async -> [V3Endpoint] {
        // If none responds, the caller's own requests find the reasons.
        _ = try? await selector.choose(until: .now + callTimeout, waits: false)
        return selector.order
    }

    /// Whether an endpoint neither responds nor fails within `callTimeout`, as a frozen member does.
    package func isSilent(_ endpoint: V3Endpoint) async -> Bool {
        (try? await selector.connect(to: endpoint, until: .now + callTimeout)) == .deadlineExceeded
    }

    // MARK: Tokens

    /// Returns a client that acts as this user. It also succeeds if authentication is off.
    package func loggedIn(as user: (name: String, password: String)) async throws -> V3Client {
        var client = self
        client.user = user
        client.tokens = TokenStore(nil)
        _ = try await client.renewToken(replacing: nil)
        return client
    }

    /// Logs in again, unless another call has already replaced the rejected token. Returns false if there is no user.
    package func renewToken(replacing rejected: String?, timeout: Duration? = nil) async throws -> Bool {
        guard let user else { return false }
        guard token == rejected else { return true }
        // etcd rejects a login that carries an expired token.
        var anonymous = self
        anonymous.user = nil
        anonymous.tokens = TokenStore(nil)
        var request = Etcdserverpb_AuthenticateRequest()
        request.name = user.name
        request.password = user.password
        var renewed: String?
        do {
            renewed = try await anonymous.call(.authenticate, request, timeout: timeout).token
        } catch V3CallError.rejected(_, let message) where message.contains("authentication is not enabled") {}
        tokens.token.withLock { $0 = renewed }
        return true
    }

    // MARK: Calls

    /// - Parameter timeout: Defaults to `callTimeout`.
    package func call<Request, Response>(
        _ method: RPC<Request, Response>, _ request: Request = Request(), timeout: Duration? = nil
    )
        async throws -> Response
    {
        let deadline = ContinuousClock.now + (timeout ?? callTimeout)
        return try await attempt(method, until: deadline) { endpoint, token in
            var response: Response?
            try await send(method, [request], to: endpoint, token: token, timeout: deadline - .now) { bytes in
                guard response == nil else { throw UndecodableResponse() }
                try settings.checkResponse(bytes)
                response = try method.decode(bytes)
                return true
            }
            guard let response else { throw UndecodableResponse() }
            return response
        }
    }

    /// Passes each message of a stream to `consume`, until it returns false or the server ends the stream.
    ///
    /// After the first message the stream is never opened again, because only the caller knows where to resume.
    ///
    /// - Parameters:
    ///   - requests: All messages that the client sends on the stream.
    ///   - timeout: The timeout for the whole stream; nil limits only the attempts to open it, to `callTimeout`.
    package func stream<Request, Response>(
        _ method: RPC<Request, Response>, _ requests: [Request], timeout: Duration? = nil,
        _ consume: (Response) async throws -> Bool
    ) async throws {
        try await streamEncoded(method, requests, timeout: timeout) { try await consume(method.decode($0)) }
    }

    /// Like `stream`, but does not decode the messages.
    package func streamEncoded<Request, Response>(
        _ method: RPC<Request, Response>, _ requests: [Request], timeout: Duration? = nil,
        _ consume: ([UInt8]) async throws -> Bool
    ) async throws {
        let deadline = ContinuousClock.now + (timeout ?? callTimeout)
        var hasBegun = false
        try await attempt(method, until: deadline, mayRepeat: { !hasBegun }) { endpoint, token in
            try await send(method, requests, to: endpoint, token: token, timeout: timeout.map { _ in deadline - .now })
            { bytes in
                if !hasBegun { selector.noteResponse(from: endpoint) }
                hasBegun = true
                return try await consume(bytes)
            }
        }
    }

    /// Runs `body` with an endpoint and a token, until it succeeds, or fails in a way that rules out another attempt.
    private func attempt<Request, Response, Value>(
        _ method: RPC<Request, Response>, until deadline: ContinuousClock.Instant, mayRepeat: () -> Bool = { true },
        _ body: (V3Endpoint, String?) async throws -> Value
    ) async throws -> Value {
        var failures = 0
        var logins = 0
        while true {
            let endpoint = try await selector.choose(until: deadline, waits: settings.waitsForCluster)
            let token = token
            do {
                let value = try await body(endpoint, token)
                selector.noteResponse(from: endpoint)
                return value
            } catch {
                guard let failure = V3CallError(error, at: endpoint) else { throw error }
                if failure.isTransient { selector.suspect(endpoint) }
                guard mayRepeat() else { throw failure }
                if failure.isStaleToken, logins < Self.maxLoginsPerCall,
                    try await renewToken(replacing: token, timeout: deadline - .now)
                {
                    logins += 1
                    continue
                }
                guard failure.isTransient, failure != .deadlineExceeded, method.isIdempotent || failure.isUnprocessed
                else {
                    throw failure
                }
                failures += 1
                let hasTriedAll = failures >= endpoints.count
                // Waiting does not make a learner a voter.
                if hasTriedAll, !settings.waitsForCluster || failure.isFromLearner && endpoints.count == 1 {
                    throw failure
                }
                selector.report(failure, at: endpoint)
                guard .now + EndpointSelector.retryDelay < deadline else { throw V3CallError.deadlineExceeded }
                if hasTriedAll { try await Task.sleep(for: EndpointSelector.retryDelay) }
            }
        }
    }

    private func send<Request, Response>(
        _ method: RPC<Request, Response>, _ requests: [Request], to endpoint: V3Endpoint, token: String?,
        timeout: Duration?,
        _ consume: ([UInt8]) async throws -> Bool
    ) async throws {
        var metadata = settings.metadata
        if let token { metadata.append("token", token) }
        // A member that is cut off from the others then rejects the call at once, instead of holding it until the
        // deadline.
        if method.isWatch || endpoints.count > 1 && requests.contains(where: method.needsLeader),
            metadata["hasleader"] == nil
        {
            metadata.append("hasleader", "true")
        }
        try await grpc.call(
            endpoint.url.with(target: "/etcdserverpb." + method.path), metadata: metadata,
            messages: requests.map { try $0.serializedBytes() }, halfCloses: !method.isWatch,
            isIdempotent: method.isIdempotent,
            deadlines: HTTPClientDeadlines(connect: dialTimeout, total: timeout), consume)
    }
}

extension RPC {
    fileprivate func decode(_ bytes: [UInt8]) throws -> Response {
        guard let response = try? Response(serializedBytes: bytes) else { throw UndecodableResponse() }
        return response
    }
}
