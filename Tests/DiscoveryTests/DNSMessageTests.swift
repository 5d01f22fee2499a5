import Testing

@testable import Discovery

/// Builds DNS responses byte by byte.
struct DNSResponseBuilder {
    var bytes: [UInt8]

    init(id: UInt16, flags: UInt16 = 0x8180, name: String, answers: UInt16) {
        bytes = Self.short(id) + Self.short(flags) + Self.short(1) + Self.short(answers) + [0, 0, 0, 0]
        bytes += Self.name(name) + Self.short(33) + Self.short(1)
    }

    static func short(_ value: UInt16) -> [UInt8] { [UInt8(value >> 8), UInt8(value & 0xff)] }

    static func name(_ text: String) -> [UInt8] {
        text.split(separator: ".").flatMap { [UInt8($0.utf8.count)] + Array($0.utf8) } + [0]
    }

    /// - Parameter owner: An encoded name; by default a pointer to the name in the question.
    mutating func add(_ type: UInt16, _ data: [UInt8], owner: [UInt8] = [0xc0, 12]) {
        bytes += owner + Self.short(type) + Self.short(1) + [0, 0, 0, 60] + Self.short(UInt16(data.count)) + data
    }

    mutating func addService(_ port: UInt16, _ target: String, owner: [UInt8] = [0xc0, 12]) {
        add(33, [0, 1, 0, 2] + Self.short(port) + Self.name(target), owner: owner)
    }
}

@Suite("DNS messages (RFC 1035, RFC 2782)")
struct DNSMessageTests {
    @Test("A query is encoded as the RFC specifies")
    func queryEncodingMatchesRFC() {
        #expect(
            DNSMessage.query("_a._tcp.b.", id: 0x1234) == [
                0x12, 0x34, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0, 2, 0x5f, 0x61, 4, 0x5f, 0x74, 0x63, 0x70, 1, 0x62, 0, 0, 33, 0, 1,
            ])
        for name in [
            "", ".", "a..b", String(repeating: "a", count: 64), Array(repeating: "abcdefg", count: 40).joined(separator: "."),
        ] {
            #expect(DNSMessage.query(name, id: 1) == nil, "\(name)")
        }
    }

    @Test("A response yields its SRV and CNAME records, with compressed and mixed-case names")
    func responseYieldsSRVAndCNAMERecords() throws {
        var builder = DNSResponseBuilder(id: 7, name: "_X._tcp.Example.test", answers: 4)
        builder.add(5, [3] + Array("alt".utf8) + [0xc0, 20])
        builder.add(1, [127, 0, 0, 1])
        builder.addService(2380, "Infra0.example.test", owner: [3] + Array("alt".utf8) + [0xc0, 20])
        builder.add(33, [0, 1, 0, 2, 0, 80] + [0xc0, 20])
        let message = try #require(DNSMessage(response: builder.bytes))
        #expect(message.id == 7 && message.code == 0 && !message.isTruncated && message.name == "_x._tcp.example.test")
        #expect(message.records.map(\.owner) == ["_x._tcp.example.test", "alt.example.test", "_x._tcp.example.test"])
        #expect(
            message.records.map(\.record) == [
                .alias(target: "alt.example.test"),
                .service(SRVRecord(priority: 1, weight: 2, port: 2380, target: "infra0.example.test")),
                .service(SRVRecord(priority: 1, weight: 2, port: 80, target: "example.test")),
            ])
    }

    @Test("Names that loop, point forward, overrun the message or are too long are rejected")
    func malformedNamesAreRejected() {
        func isAccepted(_ name: [UInt8]) -> Bool {
            var builder = DNSResponseBuilder(id: 1, name: "a.test", answers: 1)
            builder.add(33, [0, 0, 0, 0, 0, 1] + name)
            return DNSMessage(response: builder.bytes) != nil
        }
        #expect(isAccepted([1, 0x62, 0xc0, 12]))
        // Pointers to the name itself, past it and past the end; a label past the end; an unknown label type.
        let offset = UInt8(DNSResponseBuilder(id: 1, name: "a.test", answers: 1).bytes.count + 12 + 6)
        #expect(!isAccepted([0xc0, offset]))
        #expect(!isAccepted([0xc0, offset + 2, 0]))
        #expect(!isAccepted([0xff, 0xff]))
        #expect(!isAccepted([63, 0x62]))
        #expect(!isAccepted([0x80, 0x62, 0]))
        #expect(!isAccepted([1, 0x0a, 0]))
        #expect(!isAccepted(Array(repeating: [UInt8(3), 0x61, 0x61, 0x61], count: 70).flatMap { $0 } + [0]))
        // A loop through a label and a pointer.
        #expect(!isAccepted([1, 0x62, 0xc0, offset]))
    }

    @Test("No truncation or single-byte change of a response crashes the decoder")
    func truncatedOrMutatedResponseDoesNotCrash() {
        var builder = DNSResponseBuilder(id: 7, name: "_x._tcp.example.test", answers: 2)
        builder.addService(2380, "infra0.example.test")
        builder.add(33, [0, 1, 0, 2, 0, 80, 0xc0, 20])
        for end in builder.bytes.indices { _ = DNSMessage(response: Array(builder.bytes[..<end])) }
        #expect(DNSMessage(response: Array(builder.bytes.dropLast())) == nil)
        for offset in builder.bytes.indices {
            for value in UInt8.min ... .max {
                var bytes = builder.bytes
                bytes[offset] = value
                _ = DNSMessage(response: bytes)
            }
        }
    }
}

@Suite("resolv.conf(5)")
struct ResolverConfigurationTests {
    @Test("Parsing applies defaults and clamps values that are out of range")
    func parsingAppliesDefaultsAndLimits() {
        let parsed = ResolverConfiguration(
            parsing: """
                # comment
                domain one.test
                search a.test b.test ; not this
                nameserver 10.0.0.1
                nameserver ::1
                nameserver 10.0.0.3
                nameserver 10.0.0.4
                options timeout:1 attempts:900 ndots:2 rotate
                """)
        #expect(parsed.servers.map(\.address) == ["10.0.0.1", "::1", "10.0.0.3"])
        #expect(parsed.search == ["a.test", "b.test"])
        #expect(parsed.timeoutSeconds == 1 && parsed.attempts == 5 && parsed.minDots == 2)
        let empty = ResolverConfiguration(parsing: "")
        #expect(empty.servers.map(\.address) == ["127.0.0.1"] && empty.timeoutSeconds == 5 && empty.attempts == 2)
    }

    @Test("A name with dots is tried as is first, and a rooted name only as is")
    func candidatesFollowNdotsRule() {
        var configuration = ResolverConfiguration()
        configuration.search = ["a.test", "b."]
        #expect(configuration.candidates("x.y") == ["x.y", "x.y.a.test", "x.y.b"])
        #expect(configuration.candidates("x") == ["x.a.test", "x.b", "x"])
        #expect(configuration.candidates("x.") == ["x"])
    }
}
