import Foundation
import TestSupport
import Testing

/// The v3 counterpart of `FileCorruptionTests`.
@Suite("Corrupt v3 keys, history and leases", .blocking, .enabled(if: Program.isInstalled("sqlite3"), "needs sqlite3"))
struct V3CorruptionTests {
    /// The prefix of every value.
    private static let valuePrefix = "value-"
    /// The maximum number of bits to flip in each file, one per run.
    private static let maxFlipsPerFile = Soak.count(3, soak: 6)
    /// The revision after four puts to each of six keys and one deletion.
    private static let lastRevision = 26

    /// Creates the directory of a killed server, with half of the history only in the WAL files. Returns that server's
    /// responses.
    private func makeSample(_ directory: String) throws -> [String?] {
        let server = try Server(directory)
        func call(_ name: String, _ body: [String: String]) throws {
            guard try V3JSONClient(port: server.port).call(name, body) != nil else {
                throw Failure("\(name) was rejected")
            }
        }
        for lease in 1...2 { try call("lease/grant", ["ID": "\(lease)", "TTL": "100000"]) }
        for round in 0..<4 {
            if round == 2 {
                try server.stop()
                try server.restart()
            }
            for key in 0..<6 {
                // A long value is stored only in the history. A short one is also stored in the key's row.
                let value = "\(Self.valuePrefix)\(round).\(key)" + String(repeating: "v", count: key % 2 * 2000)
                try call(
                    "kv/put",
                    [
                        "key": V3JSONClient.base64("/k/\(key)"), "value": V3JSONClient.base64(value),
                        "lease": "\(key % 3)",
                    ])
            }
        }
        try call("kv/deleterange", ["key": V3JSONClient.base64("/k/5")])
        let isWritten = try eventually(within: 30) {
            try Program.sqlite3(directory + "/member/tree.db", "select revision from state").text.hasPrefix(
                "\(Self.lastRevision)")
        }
        let baseline = responses(of: server)
        server.kill()
        guard isWritten, !baseline.contains(nil) else { throw Failure("the sample was not written: \(server.log)") }
        return baseline
    }

    /// Queries the leases with their keys, and all keys at the current and every past revision. A failed request yields
    /// nil.
    private func responses(of server: Server) -> [String?] {
        let client = V3JSONClient(port: server.port)
        func query(_ name: String, _ body: [String: Any]) -> String? {
            guard var response = try? client.call(name, body) else { return nil }
            // The term and the remaining TTL change with each start.
            let revision = V3JSONClient.revision(response) ?? 0
            response["header"] = "\(revision)"
            response["TTL"] = nil
            return (try? JSONSerialization.data(withJSONObject: response, options: .sortedKeys)).map {
                String(decoding: $0, as: UTF8.self)
            }
        }
        let leases = (1...2).map { query("lease/timetolive", ["ID": "\($0)", "keys": true]) }
        let first = V3JSONClient.base64("/k/")
        let end = V3JSONClient.base64("/k0")
        let ranges = (0...Self.lastRevision).map {
            query("kv/range", ["key": first, "range_end": end, "revision": "\($0)"])
        }
        return leases + ranges
    }

    /// Starts a server and runs all queries. Every response must match the baseline. If a query fails, the server must
    /// exit with code 1 and name the file.
    private func isRejected(_ directory: String, naming file: String, _ baseline: [String?], _ context: String) throws
        -> Bool
    {
        let check = try Program.etcliteutl("check", directory)
        let server = try Server(spawning: directory, flags: ["--auto-heal=false"])
        defer { server.kill() }
        if (try? server.waitUntilReady()) != nil {
            let found = responses(of: server)
            for (response, expected) in zip(found, baseline) where response != nil {
                #expect(response == expected, "\(context)")
            }
            if !found.contains(nil) { return false }
        }
        #expect(server.child.wait(seconds: 20) == .exit(1), "\(context): \(server.log.suffix(400))")
        let name = "/member/" + String(file.prefix { $0 != "-" })
        #expect(
            server.messages.contains { $0.contains(name) && $0.contains("is corrupt") },
            "\(context): \(server.log.suffix(400))")
        #expect(!check.succeeded, "\(context): the server rejects a directory that passes etcliteutl verify")
        return true
    }

    @Test(
        "A flipped bit in a value is harmless or is detected before the value is served",
        arguments: ["log.db", "log.db-wal", "tree.db", "tree.db-wal"])
    func flippedBitInValueIsDetectedOrHarmless(in file: String) throws {
        let testDir = try TestDirectory()
        let baseline = try makeSample(testDir("sound"))
        let bytes = try Data(contentsOf: URL(fileURLWithPath: testDir("sound/member/" + file)))
        var offsets: [Int] = []
        while let range = bytes.range(of: Data(Self.valuePrefix.utf8), in: (offsets.last ?? 0)..<bytes.count) {
            offsets.append(range.upperBound)
        }
        try #require(!offsets.isEmpty, "\(file) holds no value")
        for offset in Set((0..<Self.maxFlipsPerFile).map { offsets[$0 * offsets.count / Self.maxFlipsPerFile] })
            .sorted()
        {
            let directory = testDir("at-\(offset)")
            try Files.copy(testDir("sound"), to: directory)
            try Files.overwrite(directory + "/member/" + file, at: offset, [bytes[offset] ^ 1])
            _ = try isRejected(directory, naming: file, baseline, "\(file) at \(offset)")
            Files.remove(directory)
        }
    }

    private static let edits = [
        "update newest set value = x'21' where sum is null", "update newest set lease = 2 where lease = 1",
        "delete from newest where lease = 0",
        "update revisions set value = x'21' where revision = 21",
        "update revisions set value = x'21' where revision = 8",
        "delete from revisions where revision = 8", "delete from deleted", "update leases set ttl = ttl + 1",
        "delete from leases where id = 1", "update state set compacted = 10",
    ]

    @Test("An altered or deleted key, revision or lease is never served: the server exits and names the file")
    func alteredRowsAreNeverServed() throws {
        let testDir = try TestDirectory()
        let baseline = try makeSample(testDir("sound"))
        let server = try Server(testDir("sound"))
        #expect(responses(of: server) == baseline)
        try server.stop()
        for (number, sql) in Self.edits.enumerated() {
            let directory = testDir("edit-\(number)")
            try Files.copy(testDir("sound"), to: directory)
            try ExternalEdit.runWithoutChecksums(sql, on: directory + "/member/tree.db")
            #expect(try isRejected(directory, naming: "tree.db", baseline, sql), "\(sql)")
            Files.remove(directory)
        }
    }
}
