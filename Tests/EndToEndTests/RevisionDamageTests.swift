import Foundation
import Testing

/// As `DamageTests`, for what the v3 API serves.
@Suite("Damaged keys, history and leases of v3", .blocking, .enabled(if: Program.isInstalled("sqlite3")))
struct RevisionDamageTests {
    /// Every value begins so.
    private static let mark = "value-"
    /// Flipped bits of each file, at most.
    private static let places = 6
    /// Four puts of six keys, and a deletion.
    private static let lastRevision = 26

    /// Leaves the directory of a killed server, with half of the history in the WAL files only. Returns what it has answered.
    private func makeSample(_ directory: String) throws -> [String?] {
        let server = try Server(directory)
        func call(_ name: String, _ body: [String: String]) throws {
            guard try RevisionClient(port: server.port).call(name, body) != nil else { throw Failure("\(name) was refused") }
        }
        for lease in 1...2 { try call("lease/grant", ["ID": "\(lease)", "TTL": "100000"]) }
        for round in 0..<4 {
            if round == 2 {
                try server.stop()
                try server.restart()
            }
            for key in 0..<6 {
                // A long value stands in the history alone, a short one with its key, too.
                let value = "\(Self.mark)\(round).\(key)" + String(repeating: "v", count: key % 2 * 2000)
                try call("kv/put", ["key": RevisionClient.bytes("/k/\(key)"), "value": RevisionClient.bytes(value), "lease": "\(key % 3)"])
            }
        }
        try call("kv/deleterange", ["key": RevisionClient.bytes("/k/5")])
        let isWritten = try eventually(within: 30) {
            try Program.sqlite3(directory + "/member/tree.db", "select revision from state").text.hasPrefix("\(Self.lastRevision)")
        }
        let sound = answers(of: server)
        server.kill()
        guard isWritten, !sound.contains(nil) else { throw Failure("the sample was not written: \(server.log)") }
        return sound
    }

    /// The leases with their keys, and all keys now and at each revision. Nil for each question that got no answer.
    private func answers(of server: Server) -> [String?] {
        let client = RevisionClient(port: server.port)
        func ask(_ name: String, _ body: [String: Any]) -> String? {
            guard var answer = try? client.call(name, body) else { return nil }
            // The term, and the time that is left, change with each start.
            let revision = RevisionClient.revision(answer) ?? 0
            answer["header"] = "\(revision)"
            answer["TTL"] = nil
            return (try? JSONSerialization.data(withJSONObject: answer, options: .sortedKeys)).map { String(decoding: $0, as: UTF8.self) }
        }
        let leases = (1...2).map { ask("lease/timetolive", ["ID": "\($0)", "keys": true]) }
        let (first, end) = (RevisionClient.bytes("/k/"), RevisionClient.bytes("/k0"))
        let ranges = (0...Self.lastRevision).map { ask("kv/range", ["key": first, "range_end": end, "revision": "\($0)"]) }
        return leases + ranges
    }

    /// Starts a server and asks everything. Each answer is the sound one; if any is missing, it ends with code 1 and names the file.
    private func isRefused(_ directory: String, naming file: String, _ sound: [String?], _ what: String) throws -> Bool {
        let check = try Program.etcliteutl("check", directory)
        let server = try Server(spawning: directory)
        defer { server.kill() }
        if (try? server.waitUntilReady()) != nil {
            let found = answers(of: server)
            for (answer, expected) in zip(found, sound) where answer != nil { #expect(answer == expected, "\(what)") }
            if !found.contains(nil) { return false }
        }
        #expect(server.child.wait(seconds: 20) == .exit(1), "\(what): \(server.log.suffix(400))")
        let name = "/member/" + String(file.prefix { $0 != "-" })
        #expect(server.messages.contains { $0.contains(name) && $0.contains("is damaged") }, "\(what): \(server.log.suffix(400))")
        #expect(!check.isClean, "\(what): a server refuses what etcliteutl check finds clean")
        return true
    }

    @Test("A flipped bit in a value is found before it is served, or harms nothing", arguments: ["log.db", "log.db-wal", "tree.db", "tree.db-wal"])
    func flippedValue(in file: String) throws {
        let place = try Workplace()
        let sound = try makeSample(place("sound"))
        let bytes = try Data(contentsOf: URL(fileURLWithPath: place("sound/member/" + file)))
        var offsets: [Int] = []
        while let range = bytes.range(of: Data(Self.mark.utf8), in: (offsets.last ?? 0)..<bytes.count) { offsets.append(range.upperBound) }
        try #require(!offsets.isEmpty, "\(file) holds no value")
        for offset in Set((0..<Self.places).map { offsets[$0 * offsets.count / Self.places] }).sorted() {
            let directory = place("at-\(offset)")
            try Files.copy(place("sound"), to: directory)
            try Files.overwrite(directory + "/member/" + file, at: offset, [bytes[offset] ^ 1])
            _ = try isRefused(directory, naming: file, sound, "\(file) at \(offset)")
            Files.remove(directory)
        }
    }

    private static let edits = [
        "update newest set value = x'21' where sum is null", "update newest set lease = 2 where lease = 1", "delete from newest where lease = 0",
        "update revisions set value = x'21' where revision = 21", "update revisions set value = x'21' where revision = 8",
        "delete from revisions where revision = 8", "delete from deleted", "update leases set seconds = seconds + 1",
        "delete from leases where id = 1", "update state set compacted = 10",
    ]

    @Test("A key, a past state or a lease that is changed or gone is never served so: the server ends, and names the file")
    func changedRows() throws {
        let place = try Workplace()
        let sound = try makeSample(place("sound"))
        let server = try Server(place("sound"))
        #expect(answers(of: server) == sound)
        try server.stop()
        for (number, sql) in Self.edits.enumerated() {
            let directory = place("edit-\(number)")
            try Files.copy(place("sound"), to: directory)
            try ForeignEdit.runWithoutChecksums(sql, on: directory + "/member/tree.db")
            #expect(try isRefused(directory, naming: "tree.db", sound, sql), "\(sql)")
            Files.remove(directory)
        }
    }
}
