import Foundation
import TestCertificates
import Testing

/// The v2 proxy, which forwards requests to a cluster without being a member.
@Suite("The proxy", .blocking)
struct ProxyTests {
    private func cluster(_ names: [String], in testDir: TestDirectory) throws -> LocalCluster {
        let cluster = try LocalCluster(names, in: testDir)
        try cluster.start()
        // A proxy gets its endpoints from one member, which may not have applied the client URLs of the others yet.
        for member in cluster.members {
            let knowsAll = try eventually {
                let text = try member.client().request("GET", "/v2/members").text
                return cluster.members.allSatisfy { text.contains($0.clientURL) }
            }
            try #require(knowsAll)
        }
        return cluster
    }

    /// Starts a proxy for the cluster and waits until it has found the endpoints.
    private func proxy(_ cluster: LocalCluster, in testDir: TestDirectory, mode: String = "on", flags: [String] = [])
        throws
        -> ManualMember
    {
        let proxy = try ManualMember("proxy", in: testDir)
        let members = cluster.members.map { "\($0.name)=\($0.peerURL)" }.joined(separator: ",")
        try proxy.spawn(bootstrapFlags: ["--proxy", mode, "--initial-cluster", members] + flags)
        try proxy.awaitLog("endpoints found")
        return proxy
    }

    /// The response as a string, without the headers that vary between identical requests.
    private func comparable(_ response: HTTPClient.Response) -> String {
        var headers = response.headers
        for name in ["date", "x-raft-index", "x-raft-term", "x-etcd-index"] { headers[name] = nil }
        return "\(response.status) \(headers.sorted { $0.key < $1.key }) \(response.text)"
    }

    @Test("Proxied responses match those of a member, and the proxy serves its own configuration and metrics endpoints")
    func proxiedResponsesMatchDirectResponses() throws {
        let testDir = try TestDirectory()
        let cluster = try cluster(["a", "b", "c"], in: testDir)
        let proxy = try proxy(cluster, in: testDir)
        let direct = cluster.members[0].client()
        let proxied = proxy.client()
        #expect(try proxied.put("/dir/a", "1").status == 201)
        #expect(try proxied.put("/dir/a", "2").status == 200)
        #expect(try proxied.request("POST", "/v2/keys/dir", ["value": "x"]).status == 201)
        #expect(try proxied.request("DELETE", "/v2/keys/dir/a?prevValue=1").status == 412)
        let index = try proxied.get("/dir").index
        #expect(try eventually { try direct.get("/dir").index >= index })
        for (verb, target) in [
            ("GET", "/v2/keys/dir?recursive=true&sorted=true"), ("GET", "/v2/keys/none"), ("HEAD", "/v2/keys/dir/a"),
            ("GET", "/v2/members"),
            ("GET", "/version"), ("GET", "/nowhere"), ("GET", "/v2/keys/../x"), ("PATCH", "/v2/keys/dir"),
            ("DELETE", "/v2/members/zz"),
            ("GET", "/v2/keys/dir/a?quorum=true"), ("GET", "/health"), ("GET", "/v2/machines"),
            ("HEAD", "/v2/machines"),
        ] {
            let one = try direct.request(verb, target)
            let other = try proxied.request(verb, target)
            #expect(comparable(one) == comparable(other), "\(verb) \(target)")
        }
        let long = String(repeating: "v", count: 3 << 20)
        #expect(try proxied.put("/long", long).isSuccess)
        #expect(try proxied.get("/long").decodeBody().node?.value == long)

        let endpoints = try proxied.request("GET", "/v2/config/local/proxy")
        for member in cluster.members { #expect(endpoints.text.contains("\"http://127.0.0.1:\(member.port)\"")) }
        #expect(endpoints.text.hasPrefix("{\"endpoints\":[") && endpoints.text.hasSuffix("]}\n"))
        #expect(try proxied.request("PUT", "/v2/config/local/proxy").status == 405)
        let metrics = try proxied.request("GET", "/metrics").text
        #expect(metrics.contains("etcd_proxy_requests_total{method=\"PUT\"} 3\n"))
        #expect(metrics.contains("etcd_proxy_handled_total{code=\"412\",method=\"DELETE\"} 1\n"))
        #expect(metrics.contains("etcd_proxy_handling_duration_seconds_count{method=\"POST\"} 1\n"))
        #expect(metrics.contains("etcd_proxy_requests_total{method=\"OTHER\"} 1\n") && !metrics.contains("PATCH"))
        // The command-line client works through the proxy.
        let list = try Run(Program.client, ["--endpoints", proxy.clientURL, "--no-sync", "ls", "--recursive", "/dir"])
        #expect(list.succeeded && list.text.contains("/dir/a"), "\(list.text)")
        let get = try Run(Program.client, ["--endpoints", proxy.clientURL, "--command-timeout=60s", "get", "/dir/a"])
        #expect(get.text.hasSuffix("\n2\n"), "\(get.text)")
        proxy.child?.send(SIGTERM)
        #expect(proxy.child?.wait(seconds: 20) == .signal(SIGTERM))
    }

    @Test("Watches stream through the proxy event by event")
    func watchesStreamThroughProxy() throws {
        let testDir = try TestDirectory()
        let cluster = try cluster(["a"], in: testDir)
        let proxy = try proxy(cluster, in: testDir)
        let writer = cluster.members[0].client()
        let stream = proxy.client()
        let once = proxy.client()
        // The response head arrives immediately.
        #expect(try stream.watch("/w", "stream=true&recursive=true").status == 200)
        #expect(try once.watch("/w/7", "").status == 200)
        for number in 0..<20 {
            try writer.put("/w/\(number)", "\(number)")
            #expect(try stream.nextEvent()?.node?.value == "\(number)")
        }
        #expect(try once.nextEvent()?.node?.value == "7")
        #expect(try once.nextEvent() == nil)
        // When the client disconnects, the member's watcher is removed too.
        func watchers() throws -> String? {
            try writer.request("GET", "/metrics").text.split(separator: "\n").first {
                $0.hasPrefix("etcd_debugging_store_watchers ")
            }.map(String.init)
        }
        stream.close()
        #expect(try eventually { try watchers() == "etcd_debugging_store_watchers 0" })
        // When the member dies, the client's connection is closed.
        let other = proxy.client()
        #expect(try other.watch("/w", "stream=true&recursive=true").status == 200)
        cluster.members[0].kill()
        #expect(throws: Failure.self) { while try other.nextEvent() != nil {} }
    }

    @Test("Clients that do not read use little proxy memory, because backpressure reaches the member")
    func proxyAppliesBackpressureForSlowClients() throws {
        let testDir = try TestDirectory()
        let cluster = try cluster(["a"], in: testDir)
        let proxy = try proxy(cluster, in: testDir)
        let value = String(repeating: "v", count: 9 << 20)
        #expect(try cluster.members[0].client().putWithoutEcho("/l", value).isSuccess)
        #expect(try proxy.client().get("/l").body.count > 9 << 20)
        let before = try #require(proxy.child).bytes(of: .resident)
        let clients = try (0..<15).map { _ in try Socket.sendWithoutReading(proxy.port, RawRequest.get("/v2/keys/l")) }
        usleep(3_000_000)
        // 15 responses of 9 MiB. The kernel buffers up to 4 MiB of each.
        let held = try #require(proxy.child).bytes(of: .resident) - before
        #expect(held < 20 << 20, "\(held) bytes")
        for client in clients { client.close() }
        // An unoptimized build of the member needs a third of a second for each of those responses, and longer on a
        // busy host.
        #expect(eventually(within: 120) { (try? proxy.client().put("/other", "1"))?.isSuccess == true })
        #expect(try proxy.client().get("/l").body.count > 9 << 20)
    }

    @Test("The proxy skips a failed member for a while, reports when all have failed, and finds members that return")
    func proxySkipsFailedMembersAndRediscoversThem() throws {
        let testDir = try TestDirectory()
        let cluster = try cluster(["a", "b", "c"], in: testDir)
        let proxy = try proxy(
            cluster, in: testDir, flags: ["--proxy-failure-wait", "1000", "--proxy-refresh-interval", "500"])
        let client = proxy.client()
        #expect(try client.put("/a", "1").isSuccess)
        // A plain read may be served by a member that has not applied the write yet.
        for member in cluster.members { #expect(try eventually { try member.client().get("/a").isSuccess }) }
        for member in cluster.members.dropFirst() {
            member.kill()
            // The request succeeds through one of the remaining members.
            let response = try client.get("/a")
            #expect(response.isSuccess, "\(response.text)")
            try member.start()
        }
        for member in cluster.members { member.kill() }
        // The count excludes endpoints that were already marked as failed.
        let gone = try client.get("/a")
        let expectedBody = /\{"message":"httpproxy: unable to get response from [123] endpoint\(s\)"\}/
        #expect(gone.status == 502 && gone.text.wholeMatch(of: expectedBody) != nil, "\(gone.text)")
        // If an endpoint's failure wait has just ended, a request tries it again and gets a 502.
        var none = HTTPClient.Response()
        _ = try eventually {
            none = try client.put("/a", "2")
            return none.status != 502
        }
        #expect(
            none.status == 503 && none.text == #"{"message":"httpproxy: zero endpoints currently available"}"#,
            "\(none.text)")
        #expect(eventually { proxy.log.contains("zero endpoints currently available") })
        #expect(
            try client.request("GET", "/metrics").text.contains(
                "etcd_proxy_dropped_total{method=\"PUT\",proxying_error=\"zero_endpoints\"} 1"))
        for member in cluster.members { try member.spawn() }
        for member in cluster.members { try member.awaitReady() }
        #expect(try eventually(within: 20) { try client.put("/a", "3").isSuccess })
        // A new member is discovered automatically.
        let d = try cluster.add("d", by: cluster.members[0])
        try d.start()
        #expect(try eventually { try client.request("GET", "/v2/config/local/proxy").text.contains(":\(d.port)\"") })
        #expect(try String(decoding: Files.read(proxy.directory + "/proxy/cluster"), as: UTF8.self).contains(d.peerURL))

        // After a restart, the proxy uses its cluster file instead of the flags.
        proxy.kill()
        try proxy.spawn(bootstrapFlags: ["--initial-cluster", "x=http://127.0.0.1:1"])
        try proxy.awaitLog("endpoints found")
        #expect(
            proxy.log.contains(
                "proxy: using peer urls [\(cluster.members.map(\.peerURL).sorted().joined(separator: " "))] from cluster file"
            ))
        #expect(try proxy.client().get("/a").isSuccess)
        proxy.kill()
        try Files.write(Array("{\"PeerURLs\":".utf8), to: proxy.directory + "/proxy/cluster")
        try proxy.spawn(bootstrapFlags: [])
        #expect(try proxy.awaitTermination() == .exit(1))
        #expect(eventually { proxy.log.contains("cluster file \(proxy.directory)/proxy/cluster cannot be read") })
    }

    @Test("A read-only proxy allows only GET requests")
    func readOnlyProxyAllowsOnlyGET() throws {
        let testDir = try TestDirectory()
        let cluster = try cluster(["a"], in: testDir)
        let proxy = try proxy(cluster, in: testDir, mode: "readonly")
        #expect(try cluster.members[0].client().put("/a", "1").isSuccess)
        #expect(try proxy.client().get("/a").isSuccess)
        for verb in ["PUT", "POST", "DELETE", "HEAD", "PATCH"] {
            let response = try proxy.client().request(verb, "/v2/keys/a", verb == "HEAD" ? nil : ["value": "2"])
            #expect(response.status == 501 && response.body.isEmpty, "\(verb)")
        }
        #expect(try cluster.members[0].client().get("/a").decodeBody().node?.value == "1")
    }

    @Test("HTTP/1.0 clients are served, and a CONNECT request does not mark an endpoint as failed")
    func http10AndConnectRequestsDoNotMarkEndpointsFailed() throws {
        let testDir = try TestDirectory()
        let cluster = try cluster(["a"], in: testDir)
        let proxy = try proxy(cluster, in: testDir, flags: ["--proxy-failure-wait", "60000"])
        func exchange(_ text: String) throws -> String {
            let socket = try Socket(connectingTo: proxy.port)
            try socket.send(Array(text.utf8))
            var response = ""
            while let more = try? socket.receive(), !more.isEmpty { response += String(decoding: more, as: UTF8.self) }
            return response
        }
        let health = try exchange("GET /health HTTP/1.0\r\n\r\n")
        #expect(health.hasPrefix("HTTP/1.0 200 OK\r\n") && health.hasSuffix("{\"health\":\"true\"}"), "\(health)")
        for target in ["127.0.0.1:\(cluster.members[0].port)", "/v2/keys/a"] {
            let response = try exchange("CONNECT \(target) HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
            #expect(
                response.hasPrefix("HTTP/1.1 404 Not Found\r\n") && response.hasSuffix("404 page not found\n"),
                "\(response)")
        }
        #expect(try exchange("OPTIONS * HTTP/1.0\r\n\r\n").hasPrefix("HTTP/1.0 200 OK\r\n"))
        #expect(try proxy.client().put("/a", "1").status == 201)
        #expect(!proxy.log.contains("marked endpoint"), "\(proxy.log)")
    }

    @Test(
        "With self-signed certificates, the proxy uses TLS on both sides",
        .enabled(if: Program.isInstalled("curl"), "needs curl")
    )
    func proxyWorksWithAutoTLS() throws {
        let testDir = try TestDirectory()
        let member = try EncryptedMember("a", in: testDir, flags: ["--auto-tls", "--peer-auto-tls"])
        try member.start()
        let proxy = try EncryptedMember("p", in: testDir, flags: ["--proxy", "on", "--auto-tls", "--peer-auto-tls"])
        proxy.initialCluster = member.initialCluster
        try proxy.spawn()
        try proxy.awaitLog("endpoints found [\"\(member.url)\"]")
        let put = try Run("curl", ["-sSk", "-m", "20", "-XPUT", "-d", "value=1", proxy.url + "/v2/keys/k"])
        #expect(put.text.contains("\"action\":\"set\""), "\(put.text)")
        #expect(try Run("curl", ["-sSk", "-m", "20", member.url + "/v2/keys/k"]).text.contains("\"value\":\"1\""))
        #expect(try !Run("curl", ["-sS", "-m", "20", proxy.url + "/v2/keys/k"]).succeeded)
        #expect(Files.names(proxy.directory) == ["fixtures", "proxy"])
        // The proxy recognises its own data directory after a restart.
        try proxy.stop()
        try proxy.spawn()
        try proxy.awaitLog("endpoints found")
        try proxy.stop()
        try member.stop()
    }

    @Test("The proxy fails over from a stalled member after a timeout, and disconnected clients leak no descriptors")
    func proxyFailsOverFromStalledMember() throws {
        let testDir = try TestDirectory()
        let cluster = try cluster(["a", "b", "c"], in: testDir)
        // The timeout also applies to the members that are not stalled, so it must outlast a commit on a loaded host.
        let proxy = try proxy(
            cluster, in: testDir, flags: ["--proxy-read-timeout", "5000", "--proxy-failure-wait", "60000"])
        #expect(try proxy.client().put("/a", "1").isSuccess)
        // A plain read may be served by a member that has not applied the write yet.
        for member in cluster.members { #expect(try eventually { try member.client().get("/a").isSuccess }) }
        let endpoints = try proxy.client().request("GET", "/v2/config/local/proxy").text
        let first = try #require(cluster.members.first { endpoints.contains("[\"http://127.0.0.1:\($0.port)\"") })
        first.child?.send(SIGSTOP)
        defer { first.child?.send(SIGCONT) }
        #expect(try proxy.client().get("/a").isSuccess)
        for _ in 0..<50 { try Socket.sendWithoutReading(proxy.port, RawRequest.get("/v2/keys/a?wait=true")).reset() }
        #expect(try proxy.client().get("/a").isSuccess)
        #expect(eventually { descriptors(proxy) < 60 }, "\(descriptors(proxy))")
    }

    private func descriptors(_ proxy: ManualMember) -> Int { Files.names("/proc/\(proxy.child?.pid ?? 0)/fd").count }

    @Test(
        "A proxy that starts before its cluster serves once the cluster is up, and --proxy does not turn a member into a proxy"
    )
    func proxyStartedBeforeClusterServesOnceItIsUp() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a"], in: testDir)
        let proxy = try ManualMember("proxy", in: testDir)
        try proxy.spawn(bootstrapFlags: ["--proxy", "on", "--initial-cluster", "a=\(cluster.members[0].peerURL)"])
        try proxy.awaitLog("v2 proxy started listening on client requests on")
        #expect(try proxy.client().get("/a").status == 503)
        try cluster.start()
        try proxy.awaitLog("endpoints found")
        #expect(try proxy.client().put("/a", "1").isSuccess)
        try cluster.members[0].stop()
        cluster.members[0].flags += ["--proxy", "on"]
        try cluster.members[0].start()
        #expect(try cluster.members[0].client().get("/a").decodeBody().node?.value == "1")
    }

    @Test(
        "The proxy uses TLS on both sides or only toward members, and rejects a member with an untrusted certificate",
        .enabled(if: Program.isInstalled("curl"), "needs curl"))
    func proxyUsesTLSAndRejectsUntrustedMember() throws {
        let testDir = try TestDirectory()
        let authority = try TestAuthority()
        func makeMember(_ name: String, _ flags: [String] = []) throws -> EncryptedMember {
            let one = try EncryptedMember(name, in: testDir)
            try one.trust(authority)
            try one.certify(by: authority)
            one.flags = one.tlsFlags() + one.tlsFlags("peer-") + flags
            return one
        }
        let member = try makeMember("a")
        try member.start()
        let proxy = try makeMember("p", ["--proxy", "on", "--proxy-refresh-interval", "500"])
        proxy.initialCluster = member.initialCluster
        try proxy.spawn()
        try proxy.awaitLog("endpoints found")
        #expect(
            eventually { proxy.log.contains("clients that send no password get the permissions of its common name") })
        let long = String(repeating: "v", count: 1 << 20)
        try Files.write(Array("value=\(long)".utf8), to: testDir("long"))
        #expect(try proxy.curl("/v2/keys/long", ["-XPUT", "-d", "@" + testDir("long")]).succeeded)
        #expect(try proxy.curl("/v2/keys/long").text.contains(long))
        for number in 0..<10 {
            #expect(try proxy.curl("/v2/keys/k", ["-XPUT", "-d", "value=\(number)"]).text.contains("\"\(number)\""))
        }
        #expect(try proxy.curl("/v2/keys/k?wait=true&waitIndex=1").text.contains("\"action\""))
        #expect(try !proxy.curl("/v2/keys/k", as: nil).succeeded)

        // A proxy that serves plain HTTP, so its clients need no certificate.
        let port = try Ports.free()
        let output = testDir("clear.log")
        let clear = try Child(
            Program.server,
            [
                "--proxy", "on", "--data-dir", testDir("clear"), "--initial-cluster", member.initialCluster,
                "--listen-client-urls", "http://127.0.0.1:\(port)",
            ]
                + member.tlsFlags("peer-"), output: output)
        guard eventually(within: 20, { clear.text.contains("endpoints found") }) else { throw Failure(clear.text) }
        #expect(try HTTPClient(port: port).get("/k").decodeBody().node?.value == "9")
        let watcher = HTTPClient(port: port)
        #expect(try watcher.watch("/k", "stream=true").status == 200)
        for number in 0..<5 {
            #expect(try HTTPClient(port: port).put("/k", "\(number)").isSuccess)
            #expect(try watcher.nextEvent()?.node?.value == "\(number)")
        }

        let other = try TestAuthority()
        let distrustingProxy = try makeMember("s", ["--proxy", "on"])
        distrustingProxy.initialCluster = member.initialCluster
        try distrustingProxy.trust(other)
        try distrustingProxy.spawn()
        try distrustingProxy.awaitLog("x509: certificate signed by unknown authority")
    }
}
