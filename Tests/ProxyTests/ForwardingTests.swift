import HTTPTransport
import Logging
import NIOCore
import NIOPosix
import Synchronization
import TestSupport
import Testing

@testable import Proxy

/// A fake member whose responses come from a closure.
final class ScriptedMember: Sendable {
    enum Reply: Sendable {
        case bytes(String)
        /// Closes the connection.
        case hangUp
        case silence
    }

    let requests = Mutex<[String]>([])
    let connections = Mutex<Int>(0)
    private let channel = Mutex<(any Channel)?>(nil)
    private let reply: @Sendable (_ request: String, _ number: Int) -> Reply

    init(_ reply: @escaping @Sendable (_ request: String, _ number: Int) -> Reply) { self.reply = reply }

    func listen() async throws -> String {
        let channel = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    self.connections.withLock { $0 += 1 }
                    try channel.pipeline.syncOperations.addHandler(Handler(self))
                }
            }.bind(host: "127.0.0.1", port: 0).get()
        self.channel.withLock { $0 = channel }
        return "http://127.0.0.1:\(channel.localAddress?.port ?? 0)"
    }

    func close() async throws { try await channel.withLock { $0 }?.close() }

    private final class Handler: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        typealias OutboundOut = ByteBuffer
        private let member: ScriptedMember
        private var input = ""

        init(_ member: ScriptedMember) { self.member = member }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            input += String(buffer: unwrapInboundIn(data))
            guard let end = input.firstRange(of: "\r\n\r\n") else { return }
            let length = input.firstMatch(of: /(?i)content-length: (\d+)/).flatMap { Int($0.1) } ?? 0
            guard input[end.upperBound...].utf8.count >= length else { return }
            let request = input
            input = ""
            let number = member.requests.withLock { requests in
                requests.append(request)
                return requests.count
            }
            switch member.reply(request, number) {
            case .silence: break
            case .hangUp: context.close(promise: nil)
            case .bytes(let text): context.writeAndFlush(wrapOutboundOut(ByteBuffer(string: text)), promise: nil)
            }
        }
    }
}

/// An in-process proxy with a listener.
struct RunningProxy {
    let port: Int
    let handler: NIOLoopBound<ProxyHandler>

    static func run(
        _ urls: [String], _ configuration: ProxyConfiguration = ProxyConfiguration(), origins: [String] = [],
        _ body: @escaping @Sendable (RunningProxy) throws -> Void
    ) async throws {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let bound = try await loop.submit {
            let handler = ProxyHandler(
                configuration, policy: BrowserPolicy(origins: origins, hosts: []), http: HTTPClient(eventLoop: loop),
                log: Logger(label: "test", factory: { _ in SwiftLogNoOpLogHandler() }), loop: loop,
                writeProcessMetrics: { _ in },
                fetch: { urls })
            return NIOLoopBound(
                (handler, Listener(responder: handler, limits: HTTPServerLimits(), loop: loop)), eventLoop: loop)
        }.get()
        let port = try await loop.flatSubmit { bound.value.1.bind(.tcp(host: "127.0.0.1", port: 0)) }.get() ?? 0
        try await loop.submit { bound.value.0.start() }.get()
        let handler = try await loop.submit { NIOLoopBound(bound.value.0, eventLoop: loop) }.get()
        let proxy = RunningProxy(port: port, handler: handler)
        while try await loop.submit({ bound.value.0.endpoints.all.isEmpty }).get() {
            try await Task.sleep(for: .milliseconds(5))
        }
        let result: Result<Void, any Error>
        do {
            result = .success(try await NIOThreadPool.singleton.runIfActive { try body(proxy) })
        } catch {
            result = .failure(error)
        }
        try await loop.submit {
            bound.value.1.close()
            bound.value.0.close()
        }.get()
        try result.get()
    }

    /// Sends a request with `Connection: close` and returns the whole response.
    func send(_ verb: String, _ target: String, fields: String = "", body: String = "") throws -> String {
        let client = try RawClient(port: port)
        let length = body.isEmpty ? "" : "Content-Length: \(body.utf8.count)\r\n"
        client.send(
            "\(verb) \(target) HTTP/1.1\r\nHost: store.example\r\nConnection: close\r\n\(fields)\(length)\r\n\(body)")
        return try client.receiveAll()
    }
}

@Suite("Forwarding one request")
struct ForwardingTests {
    private static let ok = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\nX-Own: 1\r\n\r\nok"

    @Test("Hop-by-hop fields are stripped in both directions, and the client's address is added")
    func hopByHopFieldsAreStripped() async throws {
        let member = ScriptedMember { _, _ in
            .bytes(
                "HTTP/1.1 299 Strange\r\nConnection: keep-alive, X-Hop\r\nX-Hop: 1\r\nKeep-Alive: 5\r\nX-Etcd-Index: 4\r\nDate: never\r\n"
                    + "Access-Control-Allow-Origin: *\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n")
        }
        let url = try await member.listen()
        try await RunningProxy.run([url], origins: ["http://a.example"]) { proxy in
            let response = try proxy.send(
                "PUT", "/v2/keys/a%20b?x=1&y",
                fields:
                    "X-Forwarded-For: 10.0.0.1\r\nX-Private: 1\r\nConnection: x-private, host\r\nTE: trailers\r\nUpgrade: h2c\r\n"
                    + "Origin: http://a.example\r\nExpect: 100-continue\r\nAuthorization: Basic eDp5\r\n",
                body: "value=1")
            #expect(response.hasPrefix("HTTP/1.1 299 "))
            #expect(response.contains("\r\nX-Etcd-Index: 4\r\n") && response.hasSuffix("\r\n\r\nok"))
            #expect(
                !response.contains("X-Hop") && !response.contains("Keep-Alive") && !response.contains("never")
                    && !response.contains("chunked"))
            #expect(
                response.components("Access-Control-Allow-Origin: ") == 1
                    && response.contains("Access-Control-Allow-Origin: http://a.example\r\n"))
            #expect(
                try proxy.send("POST", "/v2/keys/a", fields: "Origin: http://b.example\r\n").hasPrefix("HTTP/1.1 403 "))
        }
        let request = try #require(member.requests.withLock { $0.first })
        #expect(request.hasPrefix("PUT /v2/keys/a%20b?x=1&y HTTP/1.1\r\n") && request.hasSuffix("\r\n\r\nvalue=1"))
        #expect(request.contains("Host: store.example\r\n") && request.contains("Authorization: Basic eDp5\r\n"))
        #expect(
            request.contains("Content-Length: 7\r\n") && request.contains("X-Forwarded-For: 10.0.0.1, 127.0.0.1\r\n"))
        for name in ["X-Private", "TE:", "Upgrade", "Expect", "Connection"] {
            #expect(!request.contains(name), "\(request)")
        }
        try await member.close()
    }

    @Test("Invalid bytes in a target are escaped without failing a member, and the body of a GET is dropped")
    func invalidTargetBytesAreEscaped() async throws {
        let member = ScriptedMember { _, _ in .bytes(Self.ok) }
        let url = try await member.listen()
        try await RunningProxy.run([url]) { proxy in
            for target in ["/v2/keys/a|b", "/v2/keys/\u{e4}<>", "/v2/keys/{x}^`\\\"", "/v2/keys/plain"] {
                let response = try proxy.send("GET", target, body: "value=1")
                #expect(response.hasSuffix("ok"), "\(target): \(response)")
            }
            let odd = try proxy.send("GET", "/", fields: "X-Odd: a\u{e4}\tb\r\n")
            #expect(odd.hasSuffix("ok"), "\(odd)")
        }
        let requests = member.requests.withLock { $0 }
        #expect(requests.count == 5 && requests.allSatisfy { $0.hasSuffix("\r\n\r\n") })
        #expect(requests.first?.hasPrefix("GET /v2/keys/a%7Cb HTTP/1.1\r\n") == true, "\(requests)")
        #expect(requests.dropFirst().first?.hasPrefix("GET /v2/keys/%C3%A4%3C%3E HTTP/1.1\r\n") == true, "\(requests)")
        try await member.close()
    }

    @Test("One connection serves many requests")
    func connectionIsReused() async throws {
        let member = ScriptedMember { _, _ in .bytes(Self.ok) }
        let url = try await member.listen()
        try await RunningProxy.run([url]) { proxy in
            for _ in 0..<20 {
                let response = try proxy.send("GET", "/")
                #expect(response.hasSuffix("ok"))
            }
        }
        #expect(member.connections.withLock { $0 } == 1 && member.requests.withLock { $0.count } == 20)
        try await member.close()
    }

    @Test(
        "After a member hangs up, a read is retried on another member but a write is not",
        arguments: ["GET", "PUT", "POST", "DELETE"])
    func onlyReadsAreRetriedAfterHangUp(verb: String) async throws {
        let members = (0..<2).map { _ in ScriptedMember { _, number in number == 1 ? .hangUp : .bytes(Self.ok) } }
        let urls = [try await members[0].listen(), try await members[1].listen()]
        try await RunningProxy.run(urls) { proxy in
            let response = try proxy.send(verb, "/v2/keys/a", body: verb == "GET" ? "" : "value=1")
            #expect(
                response.hasPrefix("HTTP/1.1 502 ") && response.contains("\"httpproxy: unable to get response from"))
        }
        let requests = members.map { $0.requests.withLock { $0.count } }
        #expect(requests.reduce(0, +) == (verb == "GET" ? 2 : 1), "\(requests)")
        for member in members { try await member.close() }
    }

    @Test("An unreachable member is skipped, also for writes")
    func unreachableMemberIsSkippedForWrites() async throws {
        let member = ScriptedMember { _, _ in .bytes(Self.ok) }
        let url = try await member.listen()
        try await RunningProxy.run(["http://127.0.0.1:1", url]) { proxy in
            for _ in 0..<5 {
                let response = try proxy.send("POST", "/v2/keys/a", body: "value=1")
                #expect(response.hasSuffix("ok"))
            }
        }
        #expect(member.requests.withLock { $0.count } == 5)
        try await member.close()
    }

    @Test("A stale pooled connection neither fails the request nor counts against the member")
    func stalePooledConnectionIsRetried() async throws {
        // Each connection serves one request and then closes without notice.
        let member = ScriptedMember { _, number in number % 2 == 1 ? .bytes(Self.ok) : .hangUp }
        let url = try await member.listen()
        try await RunningProxy.run([url]) { proxy in
            for _ in 0..<10 {
                let response = try proxy.send("GET", "/")
                #expect(response.hasSuffix("ok"))
            }
        }
        try await member.close()
    }

    @Test("A broken response aborts the client's connection instead of being completed")
    func brokenResponseAbortsClientConnection() async throws {
        let member = ScriptedMember { request, _ in
            request.contains("/chunked")
                ? .bytes("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\nnonsense\r\n")
                : .bytes("nonsense\r\n\r\n")
        }
        let url = try await member.listen()
        var configuration = ProxyConfiguration()
        configuration.failureWait = .zero
        try await RunningProxy.run([url], configuration) { proxy in
            let response = try proxy.send("GET", "/chunked")
            #expect(!response.hasSuffix("0\r\n\r\n"), "\(response)")
            #expect(try proxy.send("PUT", "/", body: "x").hasPrefix("HTTP/1.1 502 "))
        }
        try await member.close()
    }

    @Test("The read timeout applies, and excess connections are rejected without blaming the member")
    func readTimeoutAndConnectionLimitAreEnforced() async throws {
        let member = ScriptedMember { _, _ in .silence }
        let url = try await member.listen()
        var configuration = ProxyConfiguration()
        configuration.readTimeout = .milliseconds(300)
        configuration.maxConnections = 1
        try await RunningProxy.run([url], configuration) { proxy in
            let first = try RawClient(port: proxy.port)
            first.send("PUT /a HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\nx")
            let second = try proxy.send("GET", "/")
            #expect(second.hasPrefix("HTTP/1.1 503 ") && second.contains("too many connections"), "\(second)")
            #expect(try first.receiveResponse().contains("unable to get response from 1 endpoint(s)"))
        }
        try await member.close()
    }
}

extension String {
    fileprivate func components(_ separator: String) -> Int { ranges(of: separator).count }
}
