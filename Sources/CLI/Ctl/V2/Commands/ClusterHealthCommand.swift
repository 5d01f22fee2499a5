import HTTPTransport

/// The `cluster-health` command: lists the members, then queries each member's `/health`.
enum ClusterHealthCommand {
    private static let checkInterval = Duration.seconds(10)

    @Sendable static func run(_ invocation: Invocation) async throws {
        let isForever = invocation.flags.bool("forever")
        if isForever { invocation.context.exitOnInterrupt() }
        var client = try await invocation.connect(syncs: false)
        let members: [Member]
        do {
            members = try await client.members(before: nil)
        } catch {
            invocation.console.line("cluster may be unhealthy: failed to list members")
            throw CommandError(error)
        }
        while true {
            var healthyCount = 0
            for member in members where await isHealthy(member, client.http, invocation) { healthyCount += 1 }
            let verdict: Verdict =
                healthyCount == 0 ? .unavailable : healthyCount == members.count ? .healthy : .degraded
            let colour: OutputStyle.Colour = verdict == .healthy ? .green : verdict == .degraded ? .yellow : .red
            invocation.console.line("cluster is \(verdict.rawValue)", in: colour)
            guard isForever else {
                if verdict == .healthy { return }
                throw CommandError(text: "", status: CommandError.clusterNotHealthy)
            }
            invocation.console.out("\nnext check after 10 second...\n\n")
            try await Task.sleep(for: checkInterval)
        }
    }

    /// The raw values are printed.
    private enum Verdict: String {
        case healthy, degraded, unavailable
    }

    /// Tries the member's client URLs in order until one responds, and prints the result.
    private static func isHealthy(_ member: Member, _ http: HTTPClient, _ invocation: Invocation) async -> Bool {
        let console = invocation.console
        guard !member.clientURLs.isEmpty else {
            console.line("member \(member.id) is unreachable", in: .red, then: ": no available published client urls")
            return false
        }
        for url in member.clientURLs {
            do {
                let isHealthy = try await reportsHealthy(at: url, http, invocation)
                let word = isHealthy ? "healthy" : "unhealthy"
                console.line(
                    "member \(member.id) is \(word)", in: isHealthy ? .green : .red,
                    then: ": got \(word) result from \(url)")
                return isHealthy
            } catch {
                let request = error is HTTPClientError ? "Get \"\(url)/health\": " : ""
                console.line("failed to check the health of member \(member.id) on \(url): \(request)\(error)")
            }
        }
        let urls = member.clientURLs.joined(separator: " ")
        console.line("member \(member.id) is unreachable", in: .red, then: ": [\(urls)] are all unreachable")
        return false
    }

    /// Unlike etcdctl, uses a timeout, so that a member that accepts connections but never responds cannot hang the
    /// check.
    private static func reportsHealthy(at url: String, _ http: HTTPClient, _ invocation: Invocation) async throws
        -> Bool
    {
        let timeout = invocation.options.requestTimeout
        let deadlines = HTTPClientDeadlines(head: timeout > .zero ? timeout : nil)
        let response = try await http.response(
            to: HTTPClientRequest(method: "GET", url: HTTPURL(parsing: url + "/health"), deadlines: deadlines))
        if let fields = try? response.decoded(as: [String: String].self) {
            return fields["health"] == "true"
        }
        // Older servers send a JSON Boolean instead of a string.
        return try response.decoded(as: [String: Bool].self)["health"] == true
    }
}
