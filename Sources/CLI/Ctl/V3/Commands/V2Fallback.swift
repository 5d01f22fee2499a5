import FoundationEssentials
import HTTPTransport
import InspectProto

extension V3 {
    /// The second lookup of `get KEY` while `ETCDCTL_API` is unset: in the v2 store, so that `get` also finds what
    /// `set` wrote.
    struct V2Fallback {
        private let key: String
        private let invocation: Invocation

        /// Nil unless the command is a plain `get KEY`. Flags that select keys, revisions or a format mean the v3
        /// store.
        init?(_ invocation: Invocation) {
            let selectors = Set(CommandTable.get.flags.compactMap(\.names.first)).subtracting([
                "consistency", "print-value-only",
            ])
            guard !invocation.context.isAPIExplicit, invocation.flags.given.isDisjoint(with: selectors),
                invocation.options.format == .simple, !invocation.options.isHexadecimal,
                let key = invocation.arguments.first
            else { return nil }
            self.key = key
            self.invocation = invocation
        }

        /// Prints the v2 value. Returns false if there is none, or if the v2 API is off or denies access.
        ///
        /// - Parameter revision: That of the v3 store; nil if the server has none.
        func printValue(from client: Client, as user: Credentials?, revision: Int64?) async throws -> Bool {
            var headers: HTTPClientHeaders = ["User-Agent": "etclitectl"]
            if let user {
                headers.append(
                    "Authorization", "Basic " + Data("\(user.name):\(user.password)".utf8).base64EncodedString())
            }
            // Without `quorum`, as the v2 command reads, and so that a missing v3 key costs no second round of
            // consensus.
            let request = ClusterRequest.get(key, sorted: false, quorum: false)
            let endpoints = await client.endpointsByLiveness()
            let deadline = ContinuousClock.now + client.callTimeout
            for endpoint in endpoints where ContinuousClock.now < deadline {
                let url = endpoint.url.with(target: request.target(below: endpoint.url.target))
                let deadlines = HTTPClientDeadlines(
                    connect: client.dialTimeout, total: ContinuousClock.now.duration(to: deadline))
                let response: HTTPClientResponse
                do {
                    response = try await client.http.response(
                        to: HTTPClientRequest(method: "GET", url: url, headers: headers, deadlines: deadlines))
                } catch is HTTPClientError { continue }
                guard let node = try? KeyResponse(response).node, !node.isDirectory else { return false }
                // A v2 value that is left from before a move to v3 must not pass for that of a deleted v3 key.
                if !invocation.console.isTerminal, revision ?? 1 > 1, await !isV3Unused(at: endpoint, client) {
                    invocation.console.errorLine(
                        "note: the v2 store has a key of this name; to read it, set ETCDCTL_API=2")
                    return false
                }
                invocation.console.errorLine(
                    "note: this key is in the v2 store, not in v3; set ETCDCTL_API=2 or 3 to read only one")
                invocation.console.line(node.value)
                return true
            }
            return false
        }

        private func isV3Unused(at endpoint: Endpoint, _ client: Client) async -> Bool {
            var headers: HTTPClientHeaders = ["User-Agent": "etclitectl", "Content-Type": "application/json"]
            if let token = client.token { headers.append("Authorization", token) }
            let path: String = Inspect.Query.status.path(in: .v3) + Inspect.serializableQuery
            let request: HTTPClientRequest = HTTPClientRequest(
                method: "POST", url: endpoint.url(of: path), headers: headers,
                deadlines: HTTPClientDeadlines(connect: client.dialTimeout, total: client.callTimeout))
            let status: Inspect.Status? = (try? await client.http.response(to: request)).flatMap {
                Inspect.decode($0.body)
            }
            return status?.isV3Unused == true
        }
    }
}

extension V3.Endpoint {
    /// For the routes beside the v3 API. An endpoint behind a proxy may have a path of its own.
    package func url(of path: String) -> HTTPURL {
        url.with(target: (url.target.hasSuffix("/") ? String(url.target.dropLast()) : url.target) + path)
    }
}
