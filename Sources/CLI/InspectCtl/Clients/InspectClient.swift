import Ctl
import FoundationEssentials
import HTTPTransport
import InspectProto
import OperatorText

/// Calls the routes below `/etclite/inspect/` on one member at a time.
package struct InspectClient: Sendable {
    package let v3: V3.Client
    /// Basic credentials, if the client does not log in.
    private let password: String?
    /// The v2 API takes no token.
    private let sendsToken: Bool
    package let isSerializable: Bool
    /// The limit for one page of a query, which may take much longer than an ordinary call.
    package let queryTimeout: Duration
    /// A shorter limit for a member without which the command can go on.
    package var memberTimeout: Duration?

    private static let maxBodyBytes = 256 << 20
    private static let retryDelay = Duration.milliseconds(200)

    /// - Parameter usesToken: Whether to log in to the v3 API. Otherwise a password is sent with each request.
    package init(_ invocation: V3.Invocation, usesToken: Bool) async throws {
        let v3 = try await usesToken ? invocation.connect() : invocation.unauthenticatedClient()
        try self.init(invocation, v3, basicUser: usesToken ? nil : invocation.credentials(), usesToken: usesToken)
    }

    /// - Parameter basicUser: The user whose password is sent with each request.
    package init(_ invocation: V3.Invocation, _ v3: V3.Client, basicUser: V3.Credentials?, usesToken: Bool) throws {
        self.v3 = v3
        password = basicUser.map(Self.basicAuthorization)
        sendsToken = usesToken || invocation.keySpace == .v3
        let consistency = invocation.flags.string("consistency")
        guard ["", "l", "s"].contains(consistency) else { throw CommandError(v3: "--consistency must be l or s") }
        isSerializable = consistency == "s"
        queryTimeout = invocation.options.hasCommandTimeout ? invocation.options.commandTimeout : .seconds(60)
    }

    package static func basicAuthorization(_ user: V3.Credentials) -> String {
        "Basic " + Data("\(user.name):\(user.password)".utf8).base64EncodedString()
    }

    /// The endpoint for a member's URL, which has no path. With one, a server could make this client call any route of
    /// any host.
    package static func advertisedEndpoint(_ url: String) -> V3.Endpoint? {
        (try? V3.Invocation.endpoint(url, scheme: "")).flatMap { ["", "/"].contains($0.url.target) ? $0 : nil }
    }

    /// As for `--endpoints`.
    package var endpointList: String { v3.endpoints.map(\.text).joined(separator: ",") }

    /// The value of the Authorization header.
    package var authorization: String? { password ?? (sendsToken ? v3.token : nil) }

    /// Repeats the request while the member is busy, and after a new login if it is denied: the token may have expired.
    ///
    /// - Throws: A failure whose message names the endpoint, unless every member would give the same one.
    package func call<Response: Decodable>(
        _ path: String, _ request: Inspect.Request, at endpoint: V3.Endpoint, timeout: Duration? = nil
    )
        async throws(Inspect.Failure) -> Response
    {
        var message = HTTPClientRequest(
            method: "POST",
            url: endpoint.url(of: path + (isSerializable ? Inspect.serializableQuery : "")),
            body: Array(Inspect.encode(request)))
        let deadline = ContinuousClock.now + (timeout ?? queryTimeout)
        var mayLogIn = true
        while true {
            let authorization = authorization
            message.headers = ["User-Agent": "etclitectl", "Content-Type": "application/json"]
            if let authorization { message.headers.append("Authorization", authorization) }
            message.deadlines = HTTPClientDeadlines(
                connect: v3.dialTimeout, total: ContinuousClock.now.duration(to: deadline))
            let response: HTTPClientResponse
            do { response = try await v3.http.response(to: message, maxBodyBytes: Self.maxBodyBytes) } catch {
                throw Inspect.Failure(.unavailable, endpoint.explain(error))
            }
            if response.status == 200, let result: Response = Inspect.decode(response.body) { return result }
            var failure = Inspect.decode(response.body) ?? Self.failure(response, path: path)
            if failure.reason == .busy, ContinuousClock.now.duration(to: deadline) > Self.retryDelay * 2,
                (try? await Task.sleep(for: Self.retryDelay)) != nil
            {
                continue
            }
            if failure.reason == .denied, mayLogIn {
                mayLogIn = false
                do { if try await v3.renewToken(replacing: authorization) { continue } } catch {
                    failure.message += " (a new login failed: \(error))"
                }
            }
            if failure.reason != .denied { failure.message = "\(endpoint.text): \(failure.message)" }
            failure.message = SafeText.printable(failure.message)
            throw failure
        }
    }

    /// Describes a response that did not come from the route's handler.
    private static func failure(_ response: HTTPClientResponse, path: String) -> Inspect.Failure {
        switch response.status {
        case 401 where [Inspect.trafficPath, Inspect.forgetPath, Inspect.upgradePath].contains(path), 403:
            return .denied
        case 401:
            return Inspect.Failure(
                .denied,
                "permission denied: the keys of this API are closed while only the other API has authentication on; "
                    + "turn it on in both, or start the members with --open-v2-keys or --open-v3-keys")
        case 200, 404, 405:
            let v2 = path.hasPrefix(Inspect.pathPrefix + "v2/") ? " that has --enable-v2 on" : ""
            return Inspect.Failure(
                .unsupported,
                "the server does not support this command, so it is probably etcd; name an etclite member\(v2)"
                    + (path.hasPrefix(Inspect.pathPrefix + "v3/") ? ", or read a recording with --source" : "")
            )
        default:
            let text = (Inspect.decode(response.body) as ErrorBody?)?.message ?? "see its log"
            return Inspect.Failure(.unavailable, "HTTP \(response.status): \(text)")
        }
    }

    private struct ErrorBody: Decodable {
        let message: String
    }

    /// Calls the given endpoints until one responds. The request must be a read.
    package func callAny<Response: Decodable>(_ path: String, _ request: Inspect.Request = .init())
        async throws(CommandError)
        -> (response: Response, endpoint: V3.Endpoint)
    {
        do { return try await firstResponse(path, request) } catch { throw CommandError(v3: error.message) }
    }

    /// Calls one member, for a request that changes something.
    package func send<Response: Decodable>(_ path: String, _ request: Inspect.Request, to endpoint: V3.Endpoint)
        async throws(CommandError) -> Response
    {
        do { return try await call(path, request, at: endpoint) } catch { throw CommandError(v3: error.message) }
    }

    /// Like `callAny`, but returns nil if the servers that respond lack the route.
    package func callAnyIfSupported<Response: Decodable>(_ path: String, _ request: Inspect.Request)
        async throws(CommandError)
        -> (response: Response, endpoint: V3.Endpoint)?
    {
        do { return try await firstResponse(path, request) } catch {
            guard error.reason == .unsupported else { throw CommandError(v3: error.message) }
            return nil
        }
    }

    private func firstResponse<Response: Decodable>(_ path: String, _ request: Inspect.Request)
        async throws(Inspect.Failure) -> (response: Response, endpoint: V3.Endpoint)
    {
        var problems: [Inspect.Failure] = []
        let endpoints = await v3.endpointsByLiveness()
        for endpoint in endpoints {
            let timeout = endpoint == endpoints.last ? nil : memberTimeout
            do throws(Inspect.Failure) {
                return (try await call(path, request, at: endpoint, timeout: timeout), endpoint)
            } catch {
                guard error.reason != .denied, error.reason != .invalid else { throw error }
                problems.append(error)
            }
        }
        throw Inspect.Failure(
            problems.contains { $0.reason == .unsupported } ? .unsupported : .unavailable,
            problems.map(\.message).joined(separator: "\n"))
    }

    /// Calls the endpoints concurrently. The results are in the same order.
    package func callAll<Response: Decodable & Sendable>(
        _ path: String, _ request: Inspect.Request, at endpoints: [V3.Endpoint], timeout: Duration? = nil
    ) async -> [Result<Response, Inspect.Failure>] {
        let tasks = endpoints.map { endpoint in
            Task { () -> Result<Response, Inspect.Failure> in
                // A frozen member would otherwise take the long timeout of a query.
                if timeout ?? memberTimeout == nil, await v3.isSilent(endpoint) {
                    return .failure(Inspect.Failure(.unavailable, endpoint.explain(V3.CallError.deadlineExceeded)))
                }
                do throws(Inspect.Failure) {
                    return .success(try await call(path, request, at: endpoint, timeout: timeout ?? memberTimeout))
                } catch { return .failure(error) }
            }
        }
        var results: [Result<Response, Inspect.Failure>] = []
        for task in tasks { results.append(await task.value) }
        return results
    }

    /// The given endpoints and the advertised URLs of the peers, except `endpoint`, which reported them.
    package func otherEndpoints(than endpoint: V3.Endpoint, _ origin: Inspect.Origin) -> [V3.Endpoint] {
        // Credentials that were sent over TLS are never sent without it.
        let advertised = origin.peers.flatMap(\.clientURLs).compactMap(Self.advertisedEndpoint)
            .filter { $0.url.isEncrypted || !endpoint.url.isEncrypted }
        var others: [V3.Endpoint] = []
        for other in v3.endpoints + advertised
        where !([endpoint] + others).contains(where: { $0.url.address == other.url.address }) {
            others.append(other)
        }
        return others
    }
}
