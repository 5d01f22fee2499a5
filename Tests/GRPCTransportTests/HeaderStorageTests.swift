import Testing

@testable import GRPCTransport

@Suite("Header fields in memory")
struct HeaderStorageTests {
    private static let fields = [
        (":path", "/a"), ("empty", ""), ("", "x"), ("long", String(repeating: "v", count: 2000)),
    ]

    private func append(_ name: String, _ value: String, to block: inout HeaderBlock, limit: Int = .max) -> Bool {
        Array(name.utf8).withUnsafeBytes { name in
            Array(value.utf8).withUnsafeBytes { block.append(name: name, value: $0, maxListBytes: limit) }
        }
    }

    @Test func receivedFieldsKeepTheirOrderAndText() {
        var block = HeaderBlock()
        for (name, value) in Self.fields { #expect(append(name, value, to: &block)) }
        #expect(block.fields.elementsEqual(Self.fields) { $0.name == $1.0 && $0.value == $1.1 })
    }

    @Test func fieldBeyondTheLimitAddsNothing() {
        var block = HeaderBlock()
        #expect(append("a", "b", to: &block, limit: 34))
        #expect(!append("c", "d", to: &block, limit: 67))
        #expect(block.fields.map(\.name) == ["a"] && block.listBytes == 34)
    }

    @Test func textMatchesOnlyAsAWhole() {
        var block = HeaderBlock()
        for name in ["te", "t", "tee", "ta", ""] { _ = append(name, "", to: &block) }
        var matches: [[Bool]] = []
        _ = block.allSatisfy { name, _ in
            matches.append(["te" ~= name, name.hasPrefix("te")])
            return true
        }
        #expect(matches == [[true, true], [false, false], [false, true], [false, false], [false, false]])
    }

    @Test(arguments: [0, 1, 494, 495, 496, 511, 512, 513, 5000])
    func fieldsAroundTheEndOfTheStorageAreWhole(length: Int) {
        let fields = [("a", String(repeating: "v", count: length)), ("", ""), ("b", "c")]
        var block = HeaderBlock()
        for (name, value) in fields { #expect(append(name, value, to: &block)) }
        #expect(block.fields.elementsEqual(fields) { $0.name == $1.0 && $0.value == $1.1 })
    }

    @Test(arguments: ["/etcdserverpb.KV/Put", "/etcdserverpb.KV/Txn", "/etcdserverpb.KV/Pu", "/etcdserverpb.KV/Puts"])
    func usualPathReplacesOnlyAnEqualOne(path: String) {
        var block = HeaderBlock()
        for (name, value) in [(":method", "POST"), (":scheme", "http"), (":path", path)] {
            _ = append(name, value, to: &block)
        }
        #expect(StreamHead(block, usualPath: "/etcdserverpb.KV/Put")?.path == path)
    }

    @Test func outgoingFieldsPointAtTheirText() {
        var texts: [String] = []
        _ = OutgoingHeaders(Self.fields).withPairs { pairs, count in
            for pair in UnsafeBufferPointer(start: pairs, count: count) {
                texts.append(
                    String(decoding: UnsafeBufferPointer(start: pair.name, count: pair.namelen), as: UTF8.self))
                texts.append(
                    String(decoding: UnsafeBufferPointer(start: pair.value, count: pair.valuelen), as: UTF8.self))
            }
            return 0
        }
        #expect(texts == Self.fields.flatMap { [$0.0, $0.1] })
    }
}
