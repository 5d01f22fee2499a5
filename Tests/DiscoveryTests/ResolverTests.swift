import NIOCore
import NIOPosix
import Synchronization
import Testing

@testable import Discovery

/// An in-process name server on one UDP and TCP port that passes each query to a closure.
private final class NameServer: Sendable {
    struct Query: Sendable {
        let id: UInt16
        let name: String
        let isStream: Bool
    }

    private let channels: [any Channel]
    var port: UInt16 { UInt16(channels[0].localAddress?.port ?? 0) }

    var resolver: DNSResolver { DNSResolver(loopbackPorts: [port]) }

    /// - Parameter respond: Returns the messages to send, as datagrams or on the stream without their length prefix;
    ///   empty for none.
    static func run(
        respond: @escaping @Sendable (Query) -> [[UInt8]], _ body: @escaping @Sendable (NameServer) throws -> Void
    ) async throws {
        let log = Log()
        let (datagrams, stream) = try await bind { channel in
            try channel.pipeline.syncOperations.addHandler(Datagrams(log: log, respond: respond))
        } stream: { channel in
            try channel.pipeline.syncOperations.addHandler(Stream(log: log, respond: respond))
        }
        let server = NameServer(channels: [datagrams, stream], log: log)
        do {
            try await NIOThreadPool.singleton.runIfActive { try body(server) }
        } catch {
            try await server.close()
            throw error
        }
        try await server.close()
    }

    /// A free UDP port may be in use for TCP; in that case try another.
    private static func bind(
        datagrams: @escaping @Sendable (any Channel) throws -> Void,
        stream: @escaping @Sendable (any Channel) throws -> Void
    ) async throws -> (any Channel, any Channel) {
        let group = MultiThreadedEventLoopGroup.singleton
        var attempts = 0
        while true {
            let first = try await DatagramBootstrap(group: group)
                .channelInitializer { channel in channel.eventLoop.makeCompletedFuture { try datagrams(channel) } }
                .bind(host: "127.0.0.1", port: 0).get()
            do {
                let second = try await ServerBootstrap(group: group)
                    .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
                    .childChannelInitializer { channel in channel.eventLoop.makeCompletedFuture { try stream(channel) }
                    }
                    .bind(host: "127.0.0.1", port: first.localAddress?.port ?? 0).get()
                return (first, second)
            } catch {
                try await first.close()
                attempts += 1
                if attempts == 20 { throw error }
            }
        }
    }

    final class Log: Sendable {
        let queries = Mutex<[Query]>([])
    }

    private let log: Log
    var queries: [Query] { log.queries.withLock { $0 } }

    private init(channels: [any Channel], log: Log) {
        self.channels = channels
        self.log = log
    }

    private func close() async throws { for channel in channels { try await channel.close() } }

    private static func query(_ bytes: [UInt8], isStream: Bool) -> Query {
        var labels: [String] = []
        var offset = 12
        while offset < bytes.count, bytes[offset] > 0 {
            let end = offset + 1 + Int(bytes[offset])
            labels.append(String(decoding: bytes[(offset + 1)..<min(end, bytes.count)], as: UTF8.self))
            offset = end
        }
        return Query(
            id: UInt16(bytes[0]) << 8 | UInt16(bytes[1]), name: labels.joined(separator: "."), isStream: isStream)
    }

    private final class Datagrams: ChannelInboundHandler {
        typealias InboundIn = AddressedEnvelope<ByteBuffer>
        typealias OutboundOut = AddressedEnvelope<ByteBuffer>
        let log: Log
        let respond: @Sendable (Query) -> [[UInt8]]

        init(log: Log, respond: @escaping @Sendable (Query) -> [[UInt8]]) {
            self.log = log
            self.respond = respond
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            let envelope = unwrapInboundIn(data)
            let query = NameServer.query(Array(envelope.data.readableBytesView), isStream: false)
            log.queries.withLock { $0.append(query) }
            for bytes in respond(query) {
                context.writeAndFlush(
                    wrapOutboundOut(
                        AddressedEnvelope(remoteAddress: envelope.remoteAddress, data: ByteBuffer(bytes: bytes))),
                    promise: nil)
            }
        }
    }

    private final class Stream: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        typealias OutboundOut = ByteBuffer
        let log: Log
        let respond: @Sendable (Query) -> [[UInt8]]

        init(log: Log, respond: @escaping @Sendable (Query) -> [[UInt8]]) {
            self.log = log
            self.respond = respond
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            let query = NameServer.query(Array(unwrapInboundIn(data).readableBytesView.dropFirst(2)), isStream: true)
            log.queries.withLock { $0.append(query) }
            for bytes in respond(query) {
                // Send in two writes, because TCP does not preserve message boundaries.
                context.writeAndFlush(
                    wrapOutboundOut(ByteBuffer(bytes: DNSResponseBuilder.short(UInt16(bytes.count)) + bytes.prefix(3))),
                    promise: nil)
                context.writeAndFlush(wrapOutboundOut(ByteBuffer(bytes: bytes.dropFirst(3))), promise: nil)
            }
        }
    }
}

@Suite("SRV lookups")
struct ResolverTests {
    @Test("A UDP lookup returns the records and ignores responses to other queries")
    func udpLookupIgnoresUnrelatedResponses() async throws {
        try await NameServer.run { query in
            var other = DNSResponseBuilder(id: query.id &+ 1, name: query.name, answers: 1)
            other.addService(1, "forged.test")
            var another = DNSResponseBuilder(id: query.id, name: "x." + query.name, answers: 1)
            another.addService(1, "forged.test")
            var right = DNSResponseBuilder(id: query.id, name: query.name, answers: 3)
            right.addService(2380, "a.test")
            right.addService(2381, "b.test")
            // The service is not available at this target (RFC 2782).
            right.addService(0, "")
            return [other.bytes, another.bytes, right.bytes]
        } _: { server in
            let records = try server.resolver.srvRecords("_etcd-server._tcp.Example.test")
            #expect(records.map(\.target).sorted() == ["a.test", "b.test"])
            #expect(server.queries.map(\.name) == ["_etcd-server._tcp.example.test"])
        }
    }

    @Test("A truncated response is retried over TCP")
    func truncatedResponseIsRetriedOverTCP() async throws {
        try await NameServer.run { query in
            guard query.isStream else {
                return [DNSResponseBuilder(id: query.id, flags: 0x8380, name: query.name, answers: 0).bytes]
            }
            var response = DNSResponseBuilder(id: query.id, name: query.name, answers: 200)
            for number in 0..<200 { response.addService(2380, "host\(number).example.test") }
            return [response.bytes]
        } _: { server in
            let records = try server.resolver.srvRecords("_s._tcp.test")
            #expect(records.count == 200)
            #expect(server.queries.map(\.isStream) == [false, true])
        }
    }

    @Test("CNAMEs are followed within a response and across queries, up to a limit")
    func cnameChainsAreFollowedUpToLimit() async throws {
        try await NameServer.run { query in
            switch query.name {
            case "_s._tcp.one.test":
                var response = DNSResponseBuilder(id: query.id, name: query.name, answers: 2)
                response.add(5, DNSResponseBuilder.name("_s._tcp.two.test"))
                response.addService(1, "a.test", owner: DNSResponseBuilder.name("_s._tcp.two.test"))
                return [response.bytes]
            case "_s._tcp.three.test":
                var response = DNSResponseBuilder(id: query.id, name: query.name, answers: 1)
                response.add(5, DNSResponseBuilder.name("_s._tcp.one.test"))
                return [response.bytes]
            default:
                var response = DNSResponseBuilder(id: query.id, name: query.name, answers: 1)
                response.add(5, DNSResponseBuilder.name("x" + query.name))
                return [response.bytes]
            }
        } _: { server in
            for name in ["one", "three"] {
                let records = try server.resolver.srvRecords("_s._tcp.\(name).test")
                #expect(records.map(\.target) == ["a.test"])
            }
            #expect(throws: DNSResolver.DNSLookupError.self) { try server.resolver.srvRecords("_s._tcp.four.test") }
            #expect(server.queries.count < 20)
        }
    }

    @Test("Failed lookups use Go's error messages")
    func failedLookupsUseGoMessages() async throws {
        try await NameServer.run { query in
            switch query.name {
            case "_silent._tcp.test": []
            case "_empty._tcp.test": [DNSResponseBuilder(id: query.id, name: query.name, answers: 0).bytes]
            case "_ill._tcp.test": [DNSResponseBuilder(id: query.id, flags: 0x8182, name: query.name, answers: 0).bytes]
            default: [DNSResponseBuilder(id: query.id, flags: 0x8183, name: query.name, answers: 0).bytes]
            }
        } _: { server in
            func reason(_ name: String, timeoutSeconds: CInt = 5) -> String {
                let resolver = DNSResolver(loopbackPorts: [server.port], timeoutSeconds: timeoutSeconds)
                do {
                    return "\(try resolver.srvRecords(name))"
                } catch {
                    return error.description
                }
            }
            #expect(reason("_none._tcp.test") == "lookup _none._tcp.test on 127.0.0.1:\(server.port): no such host")
            #expect(reason("_empty._tcp.test") == "lookup _empty._tcp.test on 127.0.0.1:\(server.port): no such host")
            #expect(reason("_ill._tcp.test") == "lookup _ill._tcp.test on 127.0.0.1:\(server.port): server misbehaving")
            let longName = Array(repeating: "abcdefg", count: 40).joined(separator: ".")
            for name in ["a..b", String(repeating: "a", count: 64), longName] {
                #expect(reason(name) == "lookup \(name) on 127.0.0.1:\(server.port): no such host")
                #expect(!server.queries.contains { $0.name == name })
            }
            #expect(
                reason("_silent._tcp.test", timeoutSeconds: 1)
                    == "lookup _silent._tcp.test on 127.0.0.1:\(server.port): i/o timeout")
            do throws(ServiceDiscovery.ServiceDiscoveryError) {
                _ = try ServiceDiscovery.targets("none", suffix: "x", domain: "test", resolver: server.resolver)
            } catch {
                #expect(error.reasons.map(\.service) == ["none-ssl-x", "none-x"])
            }
        }
    }

    @Test("An unreachable server is skipped")
    func unreachableServerIsSkipped() async throws {
        try await NameServer.run { query in
            var response = DNSResponseBuilder(id: query.id, name: query.name, answers: 1)
            response.addService(1, "a.test")
            return [response.bytes]
        } _: { server in
            let records = try DNSResolver(loopbackPorts: [1, server.port]).srvRecords("_s._tcp.test")
            #expect(records.map(\.target) == ["a.test"])
        }
    }
}
