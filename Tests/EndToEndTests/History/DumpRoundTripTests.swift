import Foundation
import GoCompat
import TestSupport
import Testing

@Suite("Random keys survive dump and load", .blocking)
struct DumpRoundTripTests {
    private typealias Keys = [[UInt8]: [UInt8]?]

    private static let fragments: [[UInt8]] =
        [
            "a", "b", "-", "_", " ", "\"", "\\", "\n", "\r", "\t", "%", "?", "é", "e\u{301}", "😀", "\u{fffd}",
            "\u{feff}", "\u{2028}", "\\ufffd", "X'00'", "L2E=",
        ]
        .map { Array($0.utf8) }
    private static let binary: [[UInt8]] = [[0], [0x1b], [0x7f], [0xff], [0xa9], [0xed, 0xa0, 0x80]]

    private static func bytes(_ count: ClosedRange<Int>, isText: Bool, _ random: inout SeededGenerator) -> [UInt8] {
        let choices = isText || random.chance(50) ? fragments : fragments + binary
        return (0..<Int.random(in: count, using: &random)).flatMap { _ in choices.randomElement(using: &random) ?? [] }
    }

    private static func fillV3(_ port: UInt16, _ random: inout SeededGenerator) throws {
        for _ in 0..<3 {
            let keys = Set((0..<100).map { _ in bytes(1...4, isText: false, &random) }).sorted {
                $0.lexicographicallyPrecedes($1)
            }
            let puts = keys.map { key in
                [
                    "request_put": ["key": key, "value": bytes(0...9, isText: false, &random)].mapValues {
                        Data($0).base64EncodedString()
                    }
                ]
            }
            try #require(try V3JSONClient(port: port).call("kv/txn", ["success": puts]) != nil)
        }
    }

    /// - Parameter isListable: Leaves out what etcd's v2 API cannot show.
    /// - Returns: The nodes; nil stands for a directory.
    private static func fillV2(_ port: UInt16, isListable: Bool, _ random: inout SeededGenerator) throws -> Keys {
        var nodes: Keys = [:]
        var directories: [[UInt8]] = [[]]
        let client = HTTPClient(port: port)
        func escaped(_ bytes: [UInt8]) -> String { GoText.percentEncoded(bytes) { $0 == UInt8(ascii: "/") } }
        while nodes.count < 40 {
            let name =
                (!isListable && random.chance(20) ? [UInt8(ascii: "_")] : [])
                + bytes(1...2, isText: isListable, &random)
            let path = (directories.randomElement(using: &random) ?? []) + [UInt8(ascii: "/")] + name
            guard nodes[path] == nil, !isListable || name[0] != UInt8(ascii: "_") else { continue }
            let value = random.chance(30) ? nil : bytes(0...5, isText: isListable, &random)
            let query = value.map { "value=" + escaped($0) } ?? "dir=true"
            try #require(try client.request("PUT", "/v2/keys\(escaped(path))?\(query)").isSuccess)
            nodes[path] = .some(value)
            if value == nil { directories.append(path) }
        }
        return nodes
    }

    private static func v3Keys(_ port: UInt16) throws -> [[String?]] {
        let response = try V3JSONClient(port: port).call("kv/range", ["key": "AA==", "range_end": "AA=="])
        return try #require(response?["kvs"] as? [[String: String]]).map { [$0["key"], $0["value"]] }
    }

    /// Reads the tables, and so shares no code with `dump`.
    private static func v2Nodes(_ shell: ShellSession, port: UInt16) throws -> Keys {
        let rows = try shell(
            """
            etcliteutl backup --endpoints 127.0.0.1:\(port) nodes.db >/dev/null
            sqlite3 -readonly nodes.db "select hex(parent || '/' || name), dir, hex(value) from nodes"
            """)
        return Dictionary(
            uniqueKeysWithValues: rows.split(separator: "\n").map { row in
                let fields = row.split(separator: "|", omittingEmptySubsequences: false)
                return (
                    Hex.decoded(Array(fields[0].utf8)[...]) ?? [],
                    fields[1] == "1" ? nil : Hex.decoded(Array(fields[2].utf8)[...])
                )
            })
    }

    @Test(arguments: [1, 2] as [UInt64])
    func fromAClusterOrABackupIntoAnEmptyCluster(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let source = try RevertFixture()
        let target = try RevertFixture()
        let shell = ShellSession(in: source.testDir, port: source.server.port)
        try Self.fillV3(source.server.port, &random)
        let nodes = try Self.fillV2(source.server.port, isListable: false, &random)
        try shell("etcliteutl backup backup.db")
        for api in ["v2", "v3"] {
            try shell("etclitectl dump --\(api) >\(api); etcliteutl dump backup.db --\(api) | cmp - \(api)")
            let load = "etclitectl load \(api) --yes --endpoints 127.0.0.1:\(target.server.port)"
            try shell(load)
            #expect(try shell(load).contains(/Nothing to write: \d+ already there\./))
        }
        #expect(try Self.v3Keys(target.server.port) == Self.v3Keys(source.server.port))
        #expect(try Self.v2Nodes(shell, port: target.server.port) == nodes)
    }

    @Test func fromEtcdAndBack() throws {
        var random = SeededGenerator(seed: 3)
        let ours = try RevertFixture()
        let etcd = try Etcd(in: ours.testDir)
        var shell = ShellSession(in: ours.testDir, port: ours.server.port)
        shell.variables["ETCD"] = "--endpoints=127.0.0.1:\(etcd.port)"
        try Self.fillV3(etcd.port, &random)
        let nodes = try Self.fillV2(etcd.port, isListable: true, &random)
        let original = try Self.v3Keys(etcd.port)
        try shell("for api in v2 v3; do etclitectl dump $ETCD --$api >$api; etclitectl load $api --yes; done")
        #expect(try Self.v3Keys(ours.server.port) == original && Self.v2Nodes(shell, port: ours.server.port) == nodes)

        // A snapshot is a source like any other.
        try shell("etclitectl snapshot save $ETCD snapshot.db; etcliteutl dump snapshot.db | cmp - v3")
        try shell("etclitectl del $ETCD '' --prefix")
        try shell.expect(
            "etclitectl diff $ETCD --v3 --source snapshot.db --exit-code --brief", exits: 1, saying: "deleted")
        try shell("etclitectl dump --v3 | etclitectl load - $ETCD --yes")
        #expect(try Self.v3Keys(etcd.port) == original)
        try shell("etclitectl dump --v2 | etclitectl load - $ETCD --yes --dest-prefix /back")
        try shell("etclitectl dump $ETCD --v2 /back | tail -n +2 | sed 's,/back,,' | cmp - v2")

        try shell.expect(
            "etclitectl compaction $ETCD 3; etclitectl dump $ETCD --v3 --at @2", exits: 1, saying: "is compacted")
        for path in ["locks?dir=true&ttl=3600", "locks/a?value=1"] {
            _ = try HTTPClient(port: etcd.port).request("PUT", "/v2/keys/" + path)
        }
        try shell.expect("etclitectl dump $ETCD --v2 /locks/a | etclitectl load - --yes", exits: 0, saying: "2 skipped")
        _ = try HTTPClient(port: etcd.port).request("PUT", "/v2/keys/latin?value=%A9")
        try shell.expect("etclitectl dump $ETCD --v2", exits: 1, saying: "is not UTF-8")
    }
}
