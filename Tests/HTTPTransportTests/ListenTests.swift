import HTTPTransport
import NIOCore
import TestSupport
import Testing

@Suite("Listen addresses")
struct ListenTests {
    private static let hasIPv6: Bool = {
        guard let server = try? TestServer(HTTPServerLimits(), host: "::1") else { return false }
        return (try? RawClient(port: server.port, isIPv6: true)) != nil
    }()

    private static func isServed(_ server: TestServer, isIPv6: Bool) throws -> Bool {
        guard let client = try? RawClient(port: server.port, isIPv6: isIPv6) else { return false }
        client.send("GET /a HTTP/1.1\r\nHost: x\r\n\r\n")
        return try client.receiveResponse().hasSuffix("get /a none 0")
    }

    @Test("Any wildcard address listens on both IPv4 and IPv6", arguments: ["0.0.0.0", "::", "0:0:0:0:0:0:0:0", ""])
    func wildcardAddressListensOnIPv4AndIPv6(host: String) throws {
        let server = try TestServer(HTTPServerLimits(), host: host)
        #expect(try Self.isServed(server, isIPv6: false))
        if Self.hasIPv6 { #expect(try Self.isServed(server, isIPv6: true)) }
    }

    @Test("A specific address listens only on that address")
    func specificAddressListensOnlyThere() throws {
        let v4 = try TestServer()
        #expect(try Self.isServed(v4, isIPv6: false))
        #expect(try !Self.isServed(v4, isIPv6: true))
        guard Self.hasIPv6 else { try Test.cancel("needs IPv6") }
        let v6 = try TestServer(HTTPServerLimits(), host: "::1")
        #expect(try Self.isServed(v6, isIPv6: true))
        #expect(try !Self.isServed(v6, isIPv6: false))
    }
}
