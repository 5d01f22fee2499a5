import FoundationEssentials
import HTTPTransport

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
        func printValue(from client: Client, as user: Credentials?) async throws -> Bool {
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
                invocation.console.errorLine(
                    "note: this key is in the v2 store, not in v3; set ETCDCTL_API=2 or 3 to read only one")
                invocation.console.line(node.value)
                return true
            }
            return false
        }
    }
}
