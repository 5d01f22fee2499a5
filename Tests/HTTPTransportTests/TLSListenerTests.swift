import HTTPTransport
import NIOConcurrencyHelpers
import NIOCore
import NIOPosix
import TLS
import TestCertificates
import TestSupport
import Testing

@Suite("TLS ports")
struct TLSListenerTests {
    let files: TestCertificateFiles

    init() throws { files = try TestCertificateFiles() }

    private func get(_ server: TestServer, _ policy: TLSPolicy, host: String = "127.0.0.1", scheme: String = "https")
        async throws
        -> HTTPClientResponse
    {
        let url = try HTTPURL(parsing: "\(scheme)://\(host):\(server.port)/x")
        let request = HTTPClientRequest(
            method: "GET", url: url,
            deadlines: HTTPClientDeadlines(connect: .seconds(15), head: .seconds(15), total: .seconds(15)))
        return try await HTTPClient(eventLoop: MultiThreadedEventLoopGroup.singleton.next(), tls: policy).response(
            to: request)
    }

    private func failure(_ server: TestServer, _ policy: TLSPolicy, host: String = "127.0.0.1") async
        -> HTTPClientError?
    {
        do {
            _ = try await get(server, policy, host: host)
            return nil
        } catch {
            return error as? HTTPClientError
        }
    }

    @Test("A client that trusts the CA is served by address and by name; others report the verification error")
    func clientVerifiesServerByAddressAndName() async throws {
        let server = try TestServer(.encrypted(files.policy("server", trustsTestCA: false)))
        let trusting = try files.policy(nil)
        #expect(try await get(server, trusting).body == Array("get /x none 0".utf8))
        #expect(try await get(server, trusting, host: "localhost").status == 200)

        let untrusted = await failure(server, .system)
        #expect(untrusted?.description.contains("x509: certificate signed by unknown authority") == true)
        #expect(untrusted?.isConnectFailure == true)
        try files.authority.issue("elsewhere", hosts: ["elsewhere.example"]).write(to: files.path, as: "elsewhere")
        let wrong = try TestServer(.encrypted(files.policy("elsewhere", trustsTestCA: false)))
        for host in ["127.0.0.1", "localhost"] {
            let error = await failure(wrong, trusting, host: host)
            #expect(
                error?.description.hasPrefix("x509: certificate is not valid for") == true,
                "\(String(describing: error))")
        }
    }

    @Test("A CONNECT tunnel reaches and verifies the origin server, and proxy failures are reported")
    func connectTunnelVerifiesServerAndReportsProxyErrors() async throws {
        let server = try TestServer(.encrypted(files.policy("server", trustsTestCA: false)))
        let url = try HTTPURL(parsing: "https://127.0.0.1:\(server.port)/x")
        func getThroughProxy(_ proxy: ConnectProxy, _ policy: TLSPolicy) async throws -> HTTPClientResponse {
            let request = HTTPClientRequest(
                method: "GET", url: try url.through(HTTPURL(parsing: "http://127.0.0.1:\(proxy.port)")),
                deadlines: HTTPClientDeadlines(connect: .seconds(15), head: .seconds(15), total: .seconds(15)))
            return try await HTTPClient(eventLoop: MultiThreadedEventLoopGroup.singleton.next(), tls: policy).response(
                to: request)
        }
        let proxy = try ConnectProxy()
        #expect(try await getThroughProxy(proxy, files.policy(nil)).body == Array("get /x none 0".utf8))
        #expect(proxy.requestLines == ["CONNECT 127.0.0.1:\(server.port) HTTP/1.1"])
        do {
            _ = try await getThroughProxy(proxy, .system)
            Issue.record("an untrusted certificate was accepted")
        } catch {
            #expect("\(error)".contains("x509: certificate signed by unknown authority"))
        }
        for (response, reason) in [
            ("HTTP/1.1 403 Not for you\r\n\r\n", "403 Not for you"), ("", "EOF"),
            ("SSH-2.0\r\n\r\n", "malformed HTTP response"),
            (String(repeating: "x", count: 40_000), "response head too large"),
        ] {
            do {
                _ = try await getThroughProxy(ConnectProxy(rejection: response), files.policy(nil))
                Issue.record("\(response) opened a tunnel")
            } catch {
                #expect(
                    "\(error)".hasSuffix("did not open a tunnel: \(reason)")
                        && (error as? HTTPClientError)?.isConnectFailure == true, "\(error)")
            }
        }
        #expect(throws: HTTPClientError.self) { try url.through(HTTPURL(parsing: "https://127.0.0.1:1")) }
    }

    @Test("Where client certificates are required, missing and invalid ones are rejected and reported")
    func invalidClientCertificatesAreRejectedAndReported() async throws {
        let reasons = RejectionLog()
        let server = try TestServer(.encrypted(files.policy("server", requiresCertificate: true)))
        try server.onLoop { listener, _ in listener.onHandshakeRejected = { _, reason, _ in reasons.add(reason) } }
        #expect(try await get(server, files.policy("client")).status == 200)

        let none = await failure(server, try files.policy(nil))
        #expect(none?.description.hasPrefix("remote error: tls: ") == true, "\(String(describing: none))")
        let other = try TestAuthority("Other CA")
        try other.issue("mallory").write(to: files.path, as: "mallory")
        #expect(await failure(server, try files.policy("mallory")) != nil)
        try files.authority.issue("late", days: -5 ... -1).write(to: files.path, as: "late")
        #expect(await failure(server, try files.policy("late")) != nil)
        try files.authority.issue("server only", isForClients: false).write(to: files.path, as: "servers")
        #expect(await failure(server, try files.policy("servers")) != nil)
        #expect(
            try server.eventually { listener, _ in
                listener.rejectedHandshakesTotal == 4 && listener.connectionCount == 0
            })
        #expect(reasons.all.first == "tls: client didn't provide a certificate", "\(reasons.all)")
        #expect(try await get(server, files.policy("client")).status == 200)
    }

    @Test("Plaintext is closed on a TLS port and served on a port with both schemes")
    func plaintextIsServedOnlyOnPortWithBothSchemes() async throws {
        let policy = try files.policy("server", trustsTestCA: false)
        let encrypted = try TestServer(.encrypted(policy))
        let plaintext = try encrypted.client()
        plaintext.send("GET /x HTTP/1.1\r\nHost: x\r\n\r\n")
        #expect(try plaintext.receiveAll().isEmpty)

        let both = try TestServer(.both(policy))
        #expect(try await get(both, files.policy(nil)).status == 200)
        #expect(try await get(both, files.policy(nil), scheme: "http").body == Array("get /x none 0".utf8))
    }

    @Test("A reloaded certificate applies to the next connection")
    func reloadedCertificateAppliesToNextConnection() async throws {
        let policy = try files.policy("server", trustsTestCA: false)
        let server = try TestServer(.encrypted(policy))
        let old = try files.policy(nil)
        #expect(try await get(server, old).status == 200)
        let next = try TestAuthority("Next CA")
        try next.certificate.write(toFile: files.path + "/ca.pem", atomically: true, encoding: .utf8)
        try next.issue("server", hosts: ["127.0.0.1"]).write(to: files.path, as: "server")
        #expect(policy.poll() != .unchanged)
        #expect(try await get(server, files.policy(nil)).status == 200)
        #expect(await failure(server, old) != nil)
    }

    @Test func handshakesAboveTheLimitWaitAndSucceed() async throws {
        var limits = HTTPServerLimits()
        limits.maxHandshakes = 2
        let server = try TestServer(.encrypted(files.policy("server", trustsTestCA: false)), limits)
        let policy = try files.policy(nil)
        try await withThrowingTaskGroup { group in
            for _ in 0..<30 { group.addTask { try await get(server, policy).status } }
            for try await status in group { #expect(status == 200) }
        }
    }

    @Test func largeChainWaitsForOtherLargeHandshakes() async throws {
        var limits = HTTPServerLimits()
        limits.handshakeTimeoutSeconds = 4
        try files.authority.issue("large", hosts: [String(repeating: "a.", count: 10_000) + "test"]).write(
            to: files.path, as: "large")
        let policy = try files.policy("large")
        let server = try TestServer(.encrypted(files.policy("server", requiresCertificate: true)), limits)
        let stalled = try (0..<70).map { _ in try server.client() }
        // A whole record with most of a large ClientHello.
        for client in stalled {
            client.send([22, 3, 1, 0x38, 4, 1, 0, 0x39, 0] + [UInt8](repeating: 0, count: 0x3800))
        }
        #expect(try server.eventually { listener, _ in listener.connectionCount == 70 })
        #expect(try await get(server, policy).status == 200)
        #expect(stalled.contains { $0.isReadable }, "its turn came when another timed out")
    }

    @Test func stalledHandshakeGivesWayToAWaitingOne() throws {
        var limits = HTTPServerLimits()
        limits.maxHandshakes = 2
        limits.handshakeTimeoutSeconds = 1_000_000
        let server = try TestServer(.encrypted(files.policy("server", trustsTestCA: false)), limits)
        let clients = try (0..<3).map { _ in try server.client() }
        #expect(try server.eventually { listener, _ in listener.connectionCount == 3 })
        // A whole record with only the first byte of a ClientHello.
        for client in clients { client.send([22, 3, 1, 0, 1, 1]) }
        #expect(try server.afterTimeout { listener, _ in listener.connectionCount == 1 })
        withExtendedLifetime(clients) {}
    }

    @Test func newHandshakeDoesNotWaitForAllStalledOnes() throws {
        var limits = HTTPServerLimits()
        limits.maxHandshakes = 2
        limits.handshakeTimeoutSeconds = 1_000_000
        let server = try TestServer(limits, isEncrypted: true)
        let stalled = try (0..<100).map { _ in try RawClient(port: server.listenerPort) }
        for client in stalled { client.send([22, 3, 1, 0, 1, 1]) }
        #expect(try server.eventually { listener, _ in listener.connectionCount == 100 })
        let client = try server.client()
        client.send("GET /a HTTP/1.1\r\nHost: x\r\n\r\n")
        #expect(try server.afterTimeout { listener, _ in listener.requestsTotal == 1 })
        withExtendedLifetime((stalled, client)) {}
    }

    @Test func fullPortKeepsAnIdleConnectionWithACertificate() throws {
        var limits = HTTPServerLimits()
        limits.maxConnections = 1
        let server = try TestServer(.encrypted(files.policy("server")), limits)
        let tunnel = try TLSTunnel(to: server.port, files.policy("server"))
        let client = try RawClient(port: tunnel.port)
        for _ in 0..<2 {
            client.send("GET /a HTTP/1.1\r\nHost: x\r\n\r\n")
            #expect(try client.receiveResponse().hasPrefix("HTTP/1.1 200"))
            #expect(try server.client().receiveAll() == "")
        }
        withExtendedLifetime(tunnel) {}
    }

    @Test("Stalled handshakes time out and do not block other clients", arguments: ["", "\u{16}", "\u{16}\u{3}\u{1}"])
    func stalledHandshakesTimeOutWithoutBlockingClients(bytes: String) async throws {
        var limits = HTTPServerLimits()
        limits.handshakeTimeoutSeconds = 1
        let server = try TestServer(.encrypted(files.policy("server", trustsTestCA: false)), limits)
        var silent: [RawClient] = []
        for _ in 0..<200 {
            let client = try server.client()
            client.send(bytes)
            silent.append(client)
        }
        #expect(try await get(server, files.policy(nil)).status == 200)
        #expect(try server.afterTimeout { listener, _ in listener.connectionCount == 0 })
        withExtendedLifetime(silent) {}
    }

    @Test("A full port closes an unfinished handshake to admit a new connection")
    func fullPortEvictsUnfinishedHandshake() async throws {
        var limits = HTTPServerLimits()
        limits.maxConnections = 20
        let server = try TestServer(.encrypted(files.policy("server", trustsTestCA: false)), limits)
        let silent = try (0..<20).map { _ in try server.client() }
        #expect(try server.eventually { listener, _ in listener.connectionCount == 20 })
        #expect(try await get(server, files.policy(nil)).status == 200)
        withExtendedLifetime(silent) {}
    }

    @Test("A close-delimited response ends with close_notify only if it is complete", arguments: [false, true])
    func closeNotifyIsSentOnlyAfterCompleteResponse(isAborted: Bool) async throws {
        let server = try TestServer(.encrypted(files.policy("server", trustsTestCA: false)))
        let policy = try files.policy(nil)
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let isUncleanShutdown = loop.makePromise(of: Bool.self)
        let channel = try await ClientBootstrap(group: loop).channelInitializer { channel in
            channel.eventLoop.makeCompletedFuture {
                try policy.addClientHandlers(to: channel.pipeline.syncOperations, host: "127.0.0.1")
                try channel.pipeline.syncOperations.addHandler(ShutdownObserver(isUncleanShutdown))
            }
        }.connect(host: "127.0.0.1", port: server.port).get()
        try await channel.writeAndFlush(ByteBuffer(string: "GET /watch HTTP/1.0\r\n\r\n")).get()
        #expect(try server.eventually { _, responder in responder.held.count == 1 })
        try server.onLoop { _, responder in
            let exchange = responder.held[0]
            exchange.push(ByteBuffer(string: "one"))
            exchange.flush()
            if isAborted { exchange.abort() } else { exchange.endStream() }
        }
        #expect(try await isUncleanShutdown.futureResult.get() == isAborted)
    }

    @Test("TLS versions and cipher suites can be restricted")
    func versionsAndCipherSuitesCanBeRestricted() async throws {
        var settings = TLSSettings()
        settings.certificateFile = files.path + "/server.pem"
        settings.keyFile = files.path + "/server-key.pem"
        settings.minimumVersion = .tls13
        let newest = try TestServer(.encrypted(TLSPolicy(settings)))
        #expect(try await get(newest, files.policy(nil)).status == 200)
        var old = TLSSettings()
        old.trustedCAFile = files.path + "/ca.pem"
        old.maximumVersion = .tls12
        let error = await failure(newest, try TLSPolicy(old))
        #expect(
            error?.description == "remote error: tls: protocol version not supported", "\(String(describing: error))")
        settings.minimumVersion = .tls12
        settings.cipherSuites = [try #require(CipherSuite("TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"))]
        let narrow = try TestServer(.encrypted(TLSPolicy(settings)))
        #expect(try await get(narrow, TLSPolicy(old)).status == 200)
        old.cipherSuites = [try #require(CipherSuite("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"))]
        #expect(await failure(narrow, try TLSPolicy(old)) != nil)
    }
}

/// Reports whether a connection ended without close_notify.
private final class ShutdownObserver: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let isUncleanShutdown: EventLoopPromise<Bool>

    init(_ isUncleanShutdown: EventLoopPromise<Bool>) { self.isUncleanShutdown = isUncleanShutdown }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if TLSErrorText.isUncleanShutdown(error) { isUncleanShutdown.succeed(true) }
        context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) { isUncleanShutdown.succeed(false) }
}

/// Passes a listener's rejection reasons from its event loop to the test.
private final class RejectionLog: Sendable {
    private let lines = NIOLockedValueBox<[String]>([])

    var all: [String] { lines.withLockedValue { $0 } }

    func add(_ line: String) { lines.withLockedValue { $0.append(line) } }
}
