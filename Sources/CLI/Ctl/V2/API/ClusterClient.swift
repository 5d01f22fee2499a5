import HTTPTransport

/// The v2 API client. Like etcd's Go client, it tries the endpoints in random order and then prefers the one that
/// responded.
///
/// Unlike that client, it never repeats a write that it has sent. Instead it asks the endpoints for their health first.
package struct ClusterClient: Sendable {
    /// Large, because a recursive listing contains a whole subtree.
    private static let maxBodyBytes = 1 << 30
    private static let maxRedirects = 10
    private static let healthTimeout = Duration.seconds(2)

    private(set) var endpoints: [HTTPURL]
    /// The index of the endpoint that responded last.
    private var preferred = 0
    /// Whether `preferred` was chosen for its health.
    private var isPreferredChecked = false
    let http: HTTPClient
    private let options: GlobalOptions
    private let console: Console
    private let authorization: String?

    /// - Parameter authorization: The value of the Authorization header, if a user is configured.
    package init(
        endpoints: [HTTPURL], http: HTTPClient, options: GlobalOptions, console: Console, authorization: String?
    ) {
        self.endpoints = endpoints.shuffled()
        self.http = http
        self.options = options
        self.console = console
        self.authorization = authorization
    }

    /// Formats the endpoints for messages.
    func endpointList(separator: String = ",") -> String {
        endpoints.map(\.text).joined(separator: separator)
    }

    /// Replaces the endpoints with the client URLs that the members publish, unless they are the same.
    ///
    /// - Throws: `UnexpectedResponse`, or `ClusterError`, which includes the case that no URL is published.
    mutating func sync(before deadline: ContinuousClock.Instant?) async throws {
        let published = try await members(before: deadline).flatMap(\.clientURLs)
        guard published.sorted() != endpoints.map(\.text).sorted() else { return }
        guard !published.isEmpty else { throw ClusterError.noEndpoints }
        endpoints = try published.map { url throws(HTTPClientError) in try HTTPURL(parsing: url) }.shuffled()
        preferred = 0
        isPreferredChecked = false
    }

    /// Returns the index of the first endpoint to pass `/health`, or else of the first to respond at all. Nil if there
    /// is no choice.
    private func healthiestEndpoint() async -> Int? {
        guard endpoints.count > 1 else { return nil }
        // A task group would wait for an endpoint that drops SYNs, because a connection attempt cannot be cancelled.
        let (results, continuation) = AsyncStream.makeStream(of: (index: Int, status: Int?).self)
        let checks = endpoints.enumerated().map { index, endpoint in
            Task {
                let url = endpoint.with(
                    target: ClusterRequest(method: "GET", path: "/health").target(below: endpoint.target))
                let request = HTTPClientRequest(
                    method: "GET", url: url, deadlines: HTTPClientDeadlines(total: Self.healthTimeout))
                let response = try? await http.response(to: request, maxBodyBytes: 64 << 10)
                continuation.yield((index, response?.status))
            }
        }
        defer { for check in checks { check.cancel() } }
        var responding: Int?
        for await (index, status) in results.prefix(endpoints.count) {
            guard let status else { continue }
            // A proxy may not know the path.
            if status < 500 { return index }
            responding = responding ?? index
        }
        return responding
    }

    /// - Parameter deadline: The deadline for all attempts together; nil for none.
    /// - Throws: `ClusterError`.
    package mutating func response(
        to request: ClusterRequest, before deadline: ContinuousClock.Instant?
    ) async throws -> HTTPClientResponse {
        let isWrite = request.method != "GET"
        // These requests cannot go on to the next endpoint after a timeout.
        if isWrite || request.isLongPoll || options.requestTimeout <= .zero, !isPreferredChecked {
            preferred = await healthiestEndpoint() ?? preferred
            isPreferredChecked = true
        }
        var attempts: [ClusterError.Attempt] = []
        for offset in endpoints.indices {
            let index = (preferred + offset) % endpoints.count
            let endpoint = endpoints[index]
            do {
                let response = try await followingRedirects(request, at: endpoint, before: deadline)
                let isFinal = request.acceptsErrorMessage && Self.isFinalRejection(response)
                guard !isFinal, let text = Self.serverErrorText(response.status, at: endpoint) else {
                    preferred = index
                    return response
                }
                throw ClusterError.Attempt(text: text)
            } catch let error as HTTPClientError {
                if case .timedOut(.total, _) = error { throw ClusterError.deadlineExceeded }
                attempts.append(Self.attempt(error, at: endpoint))
                attempts[attempts.count - 1].wasDropped = !error.isConnectFailure
                // A request that was never sent can be retried elsewhere, even if it is not idempotent.
                if isWrite, !error.isConnectFailure { break }
            } catch let attempt as ClusterError.Attempt {
                attempts.append(attempt)
                if isWrite { break }
            }
        }
        if request.isOneShot, let last = attempts.last { throw ClusterError.notRetried(last) }
        throw attempts.isEmpty ? ClusterError.noEndpoints : ClusterError.unavailable(attempts)
    }

    private func followingRedirects(
        _ request: ClusterRequest, at endpoint: HTTPURL, before deadline: ContinuousClock.Instant?
    ) async throws -> HTTPClientResponse {
        var url = endpoint.with(target: request.target(below: endpoint.target))
        var authorization = authorization
        for _ in 0...Self.maxRedirects {
            // Credentials go only to the cluster's endpoints. They stay dropped if another host redirects back, because
            // that host would choose the path of an authenticated request.
            if !endpoints.contains(where: { $0.address == url.address && $0.isEncrypted == url.isEncrypted }) {
                authorization = nil
            }
            let response = try await send(
                request, to: url, endpoint: endpoint, authorization: authorization, before: deadline)
            guard response.status / 100 == 3 else { return response }
            guard let location = response.headers["Location"] else {
                throw ClusterError.Attempt(text: "location header not set")
            }
            guard let next = try? HTTPURL(parsing: location) else {
                throw ClusterError.Attempt(text: "location header not valid URL: \(location)")
            }
            url = next
        }
        throw ClusterError.Attempt(text: "client: too many redirects")
    }

    private func send(
        _ request: ClusterRequest, to url: HTTPURL, endpoint: HTTPURL, authorization: String?,
        before deadline: ContinuousClock.Instant?
    ) async throws -> HTTPClientResponse {
        let body = request.bodyText
        if options.isDebug {
            let data = body.map { " -d \"\($0)\"" } ?? ""
            console.errorLine("cURL Command: curl -X \(request.method) \(Self.displayURL(url, at: endpoint))\(data)")
        }
        var headers: HTTPClientHeaders = ["User-Agent": "etclitectl"]
        if request.method != "GET" {
            headers.append(
                "Content-Type", request.json == nil ? "application/x-www-form-urlencoded" : "application/json")
        }
        if let authorization { headers.append("Authorization", authorization) }
        var deadlines = HTTPClientDeadlines()
        if let deadline { deadlines.total = ContinuousClock.now.duration(to: deadline) }
        if !request.isLongPoll, options.requestTimeout > .zero { deadlines.head = options.requestTimeout }
        return try await http.response(
            to: HTTPClientRequest(
                method: request.method, url: url, headers: headers, body: body.map { Array($0.utf8) },
                deadlines: deadlines),
            maxBodyBytes: Self.maxBodyBytes)
    }

    private var readHeaders: HTTPClientHeaders {
        var headers: HTTPClientHeaders = ["User-Agent": "etclitectl"]
        if let authorization { headers.append("Authorization", authorization) }
        return headers
    }

    /// Sends a watch to the endpoint that responded last. Returns the head of its response if no event has followed
    /// that within `duration`, and nil after any other outcome.
    package func head(ofIdle watch: ClusterRequest, for duration: Duration) async -> HTTPClientResponseHead? {
        let endpoint = endpoints[preferred]
        let request = HTTPClientRequest(
            method: "GET", url: endpoint.with(target: watch.target(below: endpoint.target)), headers: readHeaders,
            deadlines: HTTPClientDeadlines(total: duration))
        return try? await http.withResponse(to: request) { head, body -> HTTPClientResponseHead? in
            var body = body
            do { _ = try await body.next() } catch HTTPClientError.timedOut { return head }
            return nil
        }
    }

    /// Streams a response of any length to `consume`. Tries the next endpoint only after a failure to connect.
    ///
    /// - Throws: `ClusterError`, or any error that `consume` throws.
    func withStreamedResponse<Value: Sendable>(
        to path: String, _ consume: (HTTPClientResponseHead, HTTPClientBody) async throws -> Value
    ) async throws -> Value {
        var attempts: [ClusterError.Attempt] = []
        let first = await healthiestEndpoint() ?? 0
        for endpoint in endpoints[first...] + endpoints[..<first] {
            do {
                return try await http.withResponse(
                    to: HTTPClientRequest(method: "GET", url: endpoint.with(target: path), headers: readHeaders),
                    consume)
            } catch let error as HTTPClientError {
                attempts.append(Self.attempt(error, at: endpoint))
                guard error.isConnectFailure else { break }
            }
        }
        throw ClusterError.unavailable(attempts)
    }

    private static func displayURL(_ url: HTTPURL, at endpoint: HTTPURL) -> String {
        switch url.address {
        case .host: "\(url.scheme)://\(url.hostHeader)\(url.target)"
        case .unixSocket: endpoint.text + url.target
        }
    }

    private static func attempt(_ error: HTTPClientError, at endpoint: HTTPURL) -> ClusterError.Attempt {
        switch error {
        case .timedOut(.head, _):
            let text = "client: endpoint \(endpoint.text) exceeded header timeout"
            return ClusterError.Attempt(text: text)
        // As in Go, a TLS alert is not a connection error.
        case .connectionBroken(let reason) where reason.hasPrefix("remote error: tls"):
            return ClusterError.Attempt(text: error.description)
        case .connectFailed, .timedOut(.connect, _), .connectionBroken:
            return ClusterError.Attempt(text: error.description, isConnectionError: true)
        default: return ClusterError.Attempt(text: error.description)
        }
    }

    /// Returns etcdctl's error text for a 5xx status; nil for any other status.
    private static func serverErrorText(_ status: Int, at endpoint: HTTPURL) -> String? {
        switch status {
        case 500, 503: "client: etcd member \(endpoint.text) has no leader"
        case 500..<600: "client: etcd member \(endpoint.text) returns server error [\(reason(of: status))]"
        default: nil
        }
    }

    /// Go's `http.StatusText` for other common 5xx statuses.
    private static func reason(of status: Int) -> String {
        switch status {
        case 501: "Not Implemented"
        case 502: "Bad Gateway"
        case 504: "Gateway Timeout"
        case 505: "HTTP Version Not Supported"
        case 507: "Insufficient Storage"
        case 511: "Network Authentication Required"
        default: ""
        }
    }
}
