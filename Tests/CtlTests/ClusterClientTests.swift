import Synchronization
import Testing

@testable import Ctl

/// A mutable redirect target for a stub server.
private final class Address: Sendable {
    private let value = Mutex("")

    var text: String {
        get { value.withLock { $0 } }
        set { value.withLock { $0 = newValue } }
    }
}

@Suite("v2 endpoints, sync and failures")
struct ClusterClientTests {
    private func connectionRefused(_ port: Int) -> String { "dial tcp 127.0.0.1:\(port): connect: connection refused" }

    private func unavailable(_ text: String) -> String {
        "Error:  client: etcd cluster is unavailable or misconfigured; error #0: \(text)\n\nerror #0: \(text)\n\n"
    }

    @Test("A command first syncs the member list, and --debug prints every request")
    func commandSyncsFirstAndDebugPrintsRequests() async throws {
        let outcome = try await StubServer.run(respond: { request, _ in
            request.line == "GET /v2/members" ? .json(200, #"{"members":null}"#) : nodeResponse()
        }) { server in
            #expect(await etcdctl(["--endpoints", server.url, "get", "/k"]).status == 4)
            return await etcdctl(["--endpoints", server.url, "--no-sync", "--debug", "set", "/k", "v"])
        }
        let lines = outcome.err.split(separator: "\n")
        #expect(lines.count == 2)
        #expect(lines.last?.hasSuffix("/v2/keys/k -d \"value=v\"") == true)
    }

    @Test("After a sync, only the published endpoints are used")
    func syncReplacesEndpointsWithPublishedURLs() async throws {
        try await StubServer.run(respond: { _, _ in nodeResponse(value: "second") }) { second in
            let url = second.url
            try await StubServer.run(respond: { _, _ in memberList(url) }) { first in
                let outcome = await etcdctl(["--debug", "--endpoints", first.url + "/", "get", "/k"])
                #expect(outcome.out == "second\n")
                #expect(
                    outcome.err == """
                        start to sync cluster using endpoints(\(first.url)/)
                        cURL Command: curl -X GET \(first.url)/v2/members
                        got endpoints(\(url)) after sync
                        Cluster-Endpoints: \(url)
                        cURL Command: curl -X GET \(url)/v2/keys/k?quorum=false&recursive=false&sorted=false\n
                        """)
            }
        }
    }

    @Test("A cluster without published endpoints gives a hint and status 4")
    func noPublishedEndpointsExitsWithStatus4() async throws {
        try await StubServer.run(respond: { _, _ in .json(200, #"{"members":[]}"#) }) { server in
            #expect(
                await etcdctl(["--endpoints", server.url, "get", "/k"])
                    == Outcome(
                        err: """
                            etcd cluster has no published client endpoints.
                            Try '--no-sync' if you want to access non-published client endpoints(\(server.url)).
                            Error:  client: no endpoints available\n
                            """, status: 4))
        }
    }

    @Test("An unreachable cluster gives status 2 during the sync, and 4 otherwise")
    func unreachableClusterExitsWithStatus2Or4() async throws {
        let port = try await closedPort()
        let url = "http://127.0.0.1:\(port)"
        #expect(
            await etcdctl(["--endpoints", url, "get"]) == Outcome(err: unavailable(connectionRefused(port)), status: 2))
        #expect(
            await etcdctl(["--endpoints", url, "--no-sync", "get", "/k"])
                == Outcome(err: unavailable(connectionRefused(port)), status: 4))
        #expect(
            await etcdctl(["--endpoints", url, "--no-sync", "mk", "/k", "v"])
                == Outcome(err: "Error:  \(connectionRefused(port))\n", status: 4))
    }

    @Test("Unreachable endpoints are skipped, even for at-most-once requests")
    func unreachableEndpointsAreSkipped() async throws {
        let port = try await closedPort()
        try await StubServer.run(respond: { _, _ in nodeResponse() }) { server in
            let endpoints = "127.0.0.1:\(port),\(server.url),http://127.0.0.1:\(port)"
            for command in [["get", "/k"], ["mk", "/k", "v"]] {
                #expect(await etcdctl(["--no-sync", "--endpoints", endpoints] + command) == Outcome(out: "v\n"))
            }
        }
    }

    @Test(
        "No write is repeated after a server received it",
        arguments: [["mk", "/k", "v"], ["set", "/k", "v"], ["auth", "enable"]])
    func writeIsNotRetriedAfterSending(words: [String]) async throws {
        try await StubServer.run(respond: { _, _ in .bytes("") }) { server in
            let outcome = await etcdctl(["--no-sync", "--endpoints", "\(server.url),\(server.url)/"] + words)
            #expect(outcome.status != 0 && outcome.err.contains("EOF"), "\(outcome)")
            if words[0] == "mk" { #expect(outcome == Outcome(err: "Error:  EOF\n", status: 4)) }
            #expect(server.lines.count { !$0.hasPrefix("GET") } == 1)
        }
    }

    @Test(arguments: [["mk", "/k", "v"], ["watch", "/k"]]) func writeAndWatchAvoidFrozenEndpoints(words: [String])
        async throws
    {
        try await withFrozenEndpoint { frozen in
            try await StubServer.run(respond: { _, _ in nodeResponse() }) { server in
                let endpoints = (Array(repeating: frozen, count: 9) + [server.url]).joined(separator: ",")
                #expect(await etcdctl(["--no-sync", "--endpoints", endpoints] + words) == Outcome(out: "v\n"))
            }
        }
    }

    @Test("Flags override environment variables, and newer names override older ones")
    func endpointFlagsOverrideEnvironment() async throws {
        try await StubServer.run(respond: { _, _ in nodeResponse() }) { server in
            let badURL = "http://127.0.0.1:1"
            let cases: [([String], [String: String])] = [
                (["--endpoints", server.url, "--peers", badURL], [:]),
                (["--endpoint", server.url, "-C", badURL], ["ETCDCTL_ENDPOINTS": badURL]),
                (["-C", server.url], ["ETCDCTL_PEERS": badURL]),
                ([], ["ETCDCTL_ENDPOINTS": server.url, "ETCDCTL_ENDPOINT": badURL]),
                ([], ["ETCDCTL_ENDPOINT": server.url, "ETCDCTL_PEERS": badURL]),
                (["--endpoints", ""], ["ETCDCTL_PEERS": server.url]),
            ]
            for (flags, environment) in cases {
                let outcome = await etcdctl(flags + ["--no-sync", "get", "/k"], environment: environment)
                #expect(outcome == Outcome(out: "v\n"))
            }
        }
    }

    @Test(
        "An invalid endpoint URL is rejected before any request is sent",
        arguments: [
            ("http://[::1", "parse \"http://[::1\": missing ']' in host"),
            ("http://h:abc", "parse \"http://h:abc\": invalid port \":abc\" after host"),
            ("http://h:70000", "parse \"http://h:70000\": invalid port \":70000\" after host"),
        ])
    func invalidEndpointURLIsRejected(url: String, text: String) async {
        #expect(await etcdctl(["--endpoints", url, "get", "/k"]) == Outcome(err: text + "\n", status: 1))
    }

    @Test("A missing leader, other server errors and bad redirects have etcdctl's messages")
    func serverErrorsHaveEtcdctlMessages() async throws {
        let cases: [(StubServer.StubResponse, @Sendable (String) -> String)] = [
            (.json(503, "{}"), { "client: etcd member \($0) has no leader" }),
            (.json(500, "{}"), { "client: etcd member \($0) has no leader" }),
            (.json(502, ""), { "client: etcd member \($0) returns server error [Bad Gateway]" }),
            (.json(307, ""), { _ in "location header not set" }),
            (.bytes("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n{"), { _ in "unexpected EOF" }),
            (.bytes(""), { _ in "EOF" }),
        ]
        for (response, text) in cases {
            try await StubServer.run(respond: { _, _ in response }) { server in
                #expect(
                    await etcdctl(["--endpoints", server.url, "get", "/k"])
                        == Outcome(err: unavailable(text(server.url)), status: 4))
            }
        }
    }

    @Test("Redirects are followed with the same request, up to a limit")
    func redirectsKeepRequestAndAreLimited() async throws {
        try await StubServer.run(respond: { _, _ in nodeResponse() }) { target in
            let location = target.url + "/there"
            let response = "HTTP/1.1 307 X\r\nLocation: \(location)\r\nContent-Length: 0\r\n\r\n"
            try await StubServer.run(respond: { _, _ in .bytes(response) }) { server in
                let outcome = await etcdctl(["--no-sync", "--endpoints", server.url, "set", "/k", "v"])
                #expect(outcome == Outcome(out: "v\n"))
                #expect(target.lines == ["PUT /there value=v"])
            }
        }
        let redirectTarget = Address()
        try await StubServer.run(respond: { _, _ in
            .bytes("HTTP/1.1 307 X\r\nLocation: \(redirectTarget.text)\r\nContent-Length: 0\r\n\r\n")
        }) { server in
            for (location, text, count) in [
                ("/x", "location header not valid URL: /x", 1), (server.url, "client: too many redirects", 12),
            ] {
                redirectTarget.text = location
                #expect(
                    await etcdctl(["--no-sync", "--endpoints", server.url, "get", "/k"])
                        == Outcome(err: unavailable(text), status: 4))
                #expect(server.requests.count == count)
            }
        }
    }

    @Test("Credentials follow a redirect only until it leaves the cluster's endpoints", arguments: [true, false])
    func credentialsFollowRedirectsOnlyWithinCluster(isOtherAnEndpoint: Bool) async throws {
        @Sendable func redirect(to location: String) -> StubServer.StubResponse {
            .bytes("HTTP/1.1 307 X\r\nLocation: \(location)\r\nContent-Length: 0\r\n\r\n")
        }
        let home = Address()
        try await StubServer.run(respond: { _, _ in redirect(to: home.text + "/end") }) { other in
            let otherURL = other.url
            try await StubServer.run(respond: { request, _ in
                switch request.line {
                case "GET /end": nodeResponse()
                case "GET /next": redirect(to: otherURL + "/away")
                default: redirect(to: home.text + "/next")
                }
            }) { server in
                home.text = server.url
                let endpoints = isOtherAnEndpoint ? "\(server.url),\(otherURL)" : server.url
                #expect(
                    await etcdctl(["--no-sync", "--endpoints", endpoints, "-u", "a:b", "get", "/k"])
                        == Outcome(out: "v\n"))
                let hasCredentials = (server.requests + other.requests).map { $0.authorization != nil }
                if isOtherAnEndpoint {
                    #expect(!hasCredentials.contains(false))
                } else {
                    #expect(hasCredentials == [true, true, false, false])
                }
            }
        }
    }

    @Test("An unresponsive server hits the request timeout or the total timeout")
    func unresponsiveServerHitsRequestOrTotalTimeout() async throws {
        try await StubServer.run(respond: { _, _ in .noResponse }) { server in
            let text = "client: endpoint \(server.url) exceeded header timeout"
            #expect(
                await etcdctl(["--no-sync", "--timeout", "50ms", "--endpoints", server.url, "get", "/k"])
                    == Outcome(err: unavailable(text), status: 4))
            let flags = ["--timeout", "9s", "--total-timeout", "50ms", "--endpoints", server.url]
            let deadline = "Error:  context deadline exceeded\n"
            #expect(await etcdctl(flags + ["get", "/k"]) == Outcome(err: deadline, status: 2))
            #expect(await etcdctl(flags + ["--no-sync", "get", "/k"]) == Outcome(err: deadline, status: 4))
        }
    }

    @Test("Credentials are sent with each request, and a missing password is prompted for")
    func credentialsAreSentWithEachRequest() async throws {
        try await StubServer.run(respond: { _, _ in nodeResponse() }) { server in
            let flags = ["--no-sync", "--endpoints", server.url, "-u"]
            _ = await etcdctl(flags + ["root:a:b", "get", "/k"])
            _ = await etcdctl(flags + ["root", "get", "/k"], password: "a:b")
            #expect(server.requests.map(\.authorization) == ["Basic cm9vdDphOmI=", "Basic cm9vdDphOmI="])
        }
    }
}
