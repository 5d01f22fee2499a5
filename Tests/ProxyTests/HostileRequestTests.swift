import NIOCore
import TestSupport
import Testing

@testable import Proxy

@Suite("Requests that abuse the proxy")
struct HostileRequestTests {
    private static let ok = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"

    @Test(arguments: ["TRACE", "PATCH", "GET", "trace"])
    func bodyOfAVerbThatHasNoneNeverReachesTheMember(verb: String) async throws {
        let member = ScriptedMember { _, _ in .bytes(Self.ok) }
        try await RunningProxy.run([try await member.listen()]) { proxy in
            _ = try proxy.send(verb, "/version", body: "PUT /smuggled HTTP/1.1\r\nHost: x\r\n\r\n")
            let next = try proxy.send("GET", "/next")
            #expect(next.hasSuffix("ok"))
        }
        let requests = member.requests.withLock { $0 }
        #expect(requests.count == 2 && !requests.joined().contains("smuggled"), "\(requests)")
        try await member.close()
    }

    @Test(arguments: ["/long-redirect", "/hang-up", "/silence"])
    func requestThatFailsOnEveryMemberLeavesThemAvailable(target: String) async throws {
        let member = ScriptedMember { request, _ in
            if request.hasPrefix("GET /long-redirect") {
                return .bytes(
                    "HTTP/1.1 301 Moved\r\nLocation: /\(String(repeating: "a", count: 200_000))\r\nContent-Length: 0\r\n\r\n"
                )
            }
            return request.hasPrefix("GET /hang-up")
                ? .hangUp : request.hasPrefix("GET /silence") ? .silence : .bytes(Self.ok)
        }
        var configuration = ProxyConfiguration()
        configuration.failureWait = .hours(1)
        if target == "/silence" { configuration.readTimeout = .seconds(2) }
        try await RunningProxy.run([try await member.listen()], configuration) { proxy in
            let attack = try proxy.send("GET", target)
            let next = try proxy.send("GET", "/version")
            #expect(attack.hasPrefix("HTTP/1.1 502 ") && next.hasSuffix("ok"), "\(attack) \(next)")
        }
        try await member.close()
    }

    @Test func endpointThatLeadsBackToProxyIsSkipped() async throws {
        let member = ScriptedMember { _, _ in .bytes(Self.ok) }
        let url = try await member.listen()
        try await RunningProxy.run([url]) { proxy in
            for _ in 0..<10 {
                try proxy.handler.eventLoop.submit {
                    proxy.handler.value.endpoints.replace(["http://127.0.0.1:\(proxy.port)", url])
                }.wait()
                let response = try proxy.send("PUT", "/v2/keys/a", body: "value=1")
                #expect(response.hasSuffix("ok"), "\(response)")
            }
        }
        let requests = member.requests.withLock { $0 }
        #expect(requests.count == 10 && requests.allSatisfy { $0.ranges(of: "Via: ").count == 1 }, "\(requests)")
        try await member.close()
    }
}
