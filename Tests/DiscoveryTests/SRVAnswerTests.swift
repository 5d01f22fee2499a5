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
struct SRVAnswerTests {
    @Test("A response yields its SRV and CNAME records, with compressed and mixed-case names")
    func responseYieldsSRVAndCNAMERecords() throws {
        var builder = DNSResponseBuilder(id: 7, name: "_X._tcp.Example.test", answers: 4)
        builder.add(5, [3] + Array("alt".utf8) + [0xc0, 20])
        builder.add(1, [127, 0, 0, 1])
        builder.addService(2380, "Infra0.example.test", owner: [3] + Array("alt".utf8) + [0xc0, 20])
        builder.add(33, [0, 1, 0, 2, 0, 80] + [0xc0, 20])
        let message = try #require(SRVAnswer(response: builder.bytes))
        #expect(message.question == "_x._tcp.example.test" && message.canonicalName == "alt.example.test")
        #expect(message.aliases == ["_x._tcp.example.test": "alt.example.test"])
        #expect(
            message.services == [
                "alt.example.test": [SRVRecord(priority: 1, weight: 2, port: 2380, target: "infra0.example.test")],
                "_x._tcp.example.test": [SRVRecord(priority: 1, weight: 2, port: 80, target: "example.test")],
            ])
    }

    @Test("Names that loop, point forward, overrun the message or are too long are rejected")
    func malformedNamesAreRejected() {
        func isAccepted(_ name: [UInt8]) -> Bool {
            var builder = DNSResponseBuilder(id: 1, name: "a.test", answers: 1)
            builder.add(33, [0, 0, 0, 0, 0, 1] + name)
            return SRVAnswer(response: builder.bytes) != nil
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
        for end in builder.bytes.indices { _ = SRVAnswer(response: Array(builder.bytes[..<end])) }
        #expect(SRVAnswer(response: Array(builder.bytes.dropLast())) == nil)
        for offset in builder.bytes.indices {
            for value in UInt8.min ... .max {
                var bytes = builder.bytes
                bytes[offset] = value
                _ = SRVAnswer(response: bytes)
            }
        }
    }
}
