import Foundation
import TestSupport
import Testing

/// `etcliteutl salvage` on files with corrupt pages: each key is restored with its last value, or reported.
@Suite("Salvage", .blocking)
struct SalvageTests {
    private struct Report: Decodable {
        struct Key: Decodable { let api, key, reason: String }
        struct Range: Decodable {
            let api: String
            let after, before: String?
        }

        let lossless, canReplay: Bool
        let lostKeys: [Key]
        let lostRanges: [Range]
        let problems: [String]
        let corruptPages: [Int]
        let revision: Int64

        /// - Parameter name: The API and the key, such as `v3 /k`.
        func mentions(_ name: String) -> Bool {
            func order(_ key: String, _ api: String) -> [String] {
                guard api == "v2", let slash = key.lastIndex(of: "/") else { return [key] }
                return [String(key[..<slash]), String(key[slash...])]
            }
            let api = String(name.prefix(2))
            let key = String(name.dropFirst(3))
            return lostKeys.contains { $0.api == api && $0.key == key }
                || lostRanges.contains { range in
                    range.api == api
                        && range.after.map { order($0, api).lexicographicallyPrecedes(order(key, api)) } != false
                        && range.before.map { order(key, api).lexicographicallyPrecedes(order($0, api)) } != false
                }
        }
    }

    private static let pageBytes = 4096

    /// Writes short, long and overflowing values to both APIs, then overwrites and deletes some. Returns the final
    /// values.
    private func populate(_ server: Server) throws -> [String: String] {
        let v2 = server.client()
        let v3 = V3JSONClient(port: server.port)
        var expected: [String: String] = [:]
        func key(_ number: Int) -> String { "/d\(number % 3)/\(1000 + number)" + String(repeating: "k", count: 80) }
        func value(_ number: Int, _ round: Int) -> String {
            "r\(round)-\(number)" + String(repeating: "v", count: number % 40 == 0 ? 6000 : number % 3 == 0 ? 200 : 5)
        }
        try #require(try v3.call("lease/grant", ["ID": "26", "TTL": "5000"]) != nil)
        for (round, numbers) in [Array(0..<200), Array(stride(from: 0, to: 200, by: 4))].enumerated() {
            for start in stride(from: 0, to: numbers.count, by: 50) {
                let puts = numbers[start...].prefix(50).map { number in
                    expected["v3 " + key(number)] = value(number, round)
                    let key = V3JSONClient.base64(key(number))
                    let value = V3JSONClient.base64(value(number, round))
                    return ["request_put": ["key": key, "value": value, "lease": number % 10 == 0 ? "26" : "0"]]
                }
                try #require(try v3.call("kv/txn", ["success": puts]) != nil)
            }
            for number in numbers where number < 100 {
                try #require(try v2.put(key(number), value(number, round)).isSuccess)
                expected["v2 " + key(number)] = value(number, round)
            }
        }
        for number in stride(from: 1, to: 100, by: 11) {
            try #require(try v3.call("kv/deleterange", ["key": V3JSONClient.base64(key(number))]) != nil)
            try #require(try v2.request("DELETE", "/v2/keys" + key(number)).isSuccess)
            for api in ["v2 ", "v3 "] { expected[api + key(number)] = nil }
        }
        return expected
    }

    /// Creates a directory that has only `tree.db` to offer: no history, and an empty log.
    private func makeCompacted(at path: String, prepare: (Server) throws -> Void = { _ in }) throws -> [String: String]
    {
        let server = try Server(path + "-full", flags: ["--history-retention", "0"])
        let expected = try populate(server)
        try prepare(server)
        try server.stop()
        try #require(try Program.etcliteutl("compact", server.directory, "--into", path).succeeded)
        return expected
    }

    private func query(_ file: String, _ sql: String) throws -> [String] {
        let run = try Program.sqlite3("file:\(file)?immutable=1", sql)
        try #require(run.succeeded, "\(run.text)")
        return run.text.split(separator: "\n").map(String.init)
    }

    private func rootPages(_ file: String, _ tables: String...) throws -> [Int] {
        try tables.flatMap { try query(file, "SELECT rootpage FROM sqlite_schema WHERE name = '\($0)'") }.compactMap {
            Int($0)
        }
    }

    private func corrupt(_ pages: [Int], of file: String) throws {
        for page in pages {
            try Files.overwrite(file, at: (page - 1) * Self.pageBytes, [UInt8](repeating: 0x5a, count: 600))
        }
    }

    /// Salvages `source` into `new`, and checks that every difference from `expected` is reported.
    @discardableResult
    private func salvage(_ source: String, into new: String, _ expected: [String: String], _ context: String = "")
        throws
        -> (report: Report, restored: Int)
    {
        Files.remove(new)
        let run = try Program.etcliteutl("salvage", source, "--into", new, "--json")
        let json = try #require(run.text.split(separator: "\n").last { $0.hasPrefix("{") }, "\(context): \(run.text)")
        let report = try JSONDecoder().decode(Report.self, from: Data(json.utf8))
        #expect(run.termination == .exit(report.lossless ? 0 : 1), "\(context)")
        let rows = try query(
            new + "/member/tree.db",
            "SELECT 'v2 ' || key, value FROM v2_keys WHERE NOT dir UNION ALL SELECT 'v3 ' || key, value FROM v3_keys")
        let found = Dictionary(
            uniqueKeysWithValues: rows.map { $0.components(separatedBy: "|") }.map { ($0[0], $0[1]) })
        let outdated = Set(report.lostKeys.filter { $0.reason == "outdated" }.map { "\($0.api) \($0.key)" })
        #expect(
            found.keys.filter { found[$0] != expected[$0] && !outdated.contains($0) } == [], "wrong values; \(context)")
        #expect(
            expected.keys.filter { found[$0] == nil && !report.mentions($0) } == [], "unreported losses; \(context)")
        if report.lossless { #expect(found == expected, "\(context)") }
        return (report, found.count)
    }

    @Test func everyKeyIsRestoredOrReportedWhicheverPagesAreCorrupt() throws {
        let testDir = try TestDirectory()
        let expected = try makeCompacted(at: testDir("data"))
        let file = testDir("data") + "/member/tree.db"
        let original = try Files.read(file)
        let pages = Array(1...original.count / Self.pageBytes)
        var generator = SeededGenerator(seed: UInt64(getpid()))
        let roots = try rootPages(file, "state", "nodes", "newest", "revisions", "change_values", "leases")
        let data = pages.dropFirst(try rootPages(file, "lease_checkpoints")[0])
        let singles = [1] + roots + data.shuffled(using: &generator).prefix(Soak.count(5, soak: pages.count))
        // Without two pages of the schema, the root user may be lost too, which is another test's subject.
        // So is the loss of both an API's authentication switch and its users.
        let switches = try rootPages(file, "v2_auth", "v3_auth")
        let rows = data.filter { !switches.contains($0) }.filter {
            Data(original[($0 - 1) * Self.pageBytes..<$0 * Self.pageBytes]).range(of: Data("CREATE ".utf8)) == nil
        }
        let groups = (0..<Soak.count(3, soak: 100)).map { _ in Array(rows.shuffled(using: &generator).prefix(8)) }
        var lossy = 0
        for badPages in singles.map({ [$0] }) + groups + [roots] {
            try Files.write(original, to: file)
            try corrupt(badPages, of: file)
            let before = try Files.read(file)
            let (report, restored) = try salvage(testDir("data"), into: testDir("new"), expected, "pages \(badPages)")
            #expect(try Files.read(file) == before)
            #expect(!report.canReplay && Set(report.corruptPages).isSubset(of: badPages))
            if badPages.count == 1 {
                #expect(restored >= expected.count - 45, "page \(badPages) lost more than it holds")
            }
            if badPages == [1] || badPages == [roots[2]] || badPages == [roots[3]] {
                #expect(report.lossless, "page \(badPages)")
            }
            lossy += report.lostKeys.isEmpty && report.lostRanges.isEmpty ? 0 : 1
        }
        #expect(lossy >= 2, "the corruption may be missing the data")
    }

    @Test func backupWithAnUnreadableValueNamesItsKeyAndTheResultServesTheRest() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        var expected = try populate(server)
        let revision = try #require(
            try V3JSONClient(port: server.port).put("/victim", String(repeating: "LOST", count: 5000)))
        expected["v3 /victim"] = ""
        try server.stop()
        try #require(try Program.etcliteutl("backup", testDir("data"), testDir("backup.db")).succeeded)
        let offset = try #require(
            Data(try Files.read(testDir("backup.db"))).range(
                of: Data(String(repeating: "LOST", count: 1000).utf8), options: .backwards))
        try corrupt([offset.lowerBound / Self.pageBytes + 1], of: testDir("backup.db"))

        let text = try Program.etcliteutl("salvage", testDir("backup.db"), "--into", testDir("text")).text
        #expect(text.contains("unreadable: v3 /victim\n") && text.contains("DATA WAS LOST"), "\(text)")
        let (report, restored) = try salvage(testDir("backup.db"), into: testDir("new"), expected)
        #expect(
            report.lostKeys.map(\.key) == ["/victim"] && report.lostRanges.isEmpty && restored == expected.count - 1)
        #expect(try Program.etcliteutl("check", testDir("new")).succeeded)
        let salvaged = try Server(testDir("new"))
        let client = V3JSONClient(port: salvaged.port)
        #expect(try client.range("/d").revision == report.revision && report.revision > revision + 1_000_000_000)
        #expect(try client.call("lease/timetolive", ["ID": "26"])?["grantedTTL"] as? String == "5000")
    }

    @Test func historyReplacesLostPagesAndSuppliesTheChangesAfterAnOldStateDatabase() throws {
        let testDir = try TestDirectory()
        _ = try makeCompacted(at: testDir("data"))
        let file = testDir("data") + "/member/tree.db"
        let old = try Files.read(file)
        let server = try Server(testDir("data"))
        try #require(try V3JSONClient(port: server.port).call("lease/revoke", ["ID": "26"]) != nil)
        var expected = try populate(server)
        try #require(try server.client().put("/late", "1").isSuccess)
        expected["v2 /late"] = "1"
        try server.stop()
        try Files.write(old, to: file)
        try corrupt(rootPages(file, "nodes", "newest", "change_values"), of: file)
        // Healing moves the file here before it installs a replacement.
        try FileManager.default.createDirectory(
            atPath: testDir("data") + "/member/needs-healing", withIntermediateDirectories: true)
        try FileManager.default.moveItem(atPath: file, toPath: testDir("data") + "/member/needs-healing/tree.db")
        let (report, _) = try salvage(testDir("data"), into: testDir("new"), expected)
        #expect(report.lossless && report.corruptPages.count == 3, "\(report)")
    }

    @Test func logAfterTheStateDatabaseIsAppliedOnlyIfNoKeyIsLost() throws {
        let testDir = try TestDirectory()
        var expected = try makeCompacted(at: testDir("data"))
        let file = testDir("data") + "/member/tree.db"
        let old = try Files.read(file)
        let server = try Server(testDir("data"), flags: ["--history-retention", "0"])
        let changed = try #require(expected.keys.filter { $0.hasPrefix("v3") }.min())
        try #require(try V3JSONClient(port: server.port).put(String(changed.dropFirst(3)), "later") != nil)
        expected[changed] = "later"
        try server.stop()
        try Files.write(old, to: file)
        try corrupt(rootPages(file, "newest"), of: file)
        #expect(try salvage(testDir("data"), into: testDir("new"), expected).report.lossless)

        try corrupt(rootPages(file, "nodes"), of: file)
        let (report, _) = try salvage(testDir("data"), into: testDir("new"), expected)
        #expect(report.lostKeys.filter { $0.reason == "outdated" }.map { "v3 " + $0.key } == [changed])
        #expect(report.problems.contains { $0.contains("were not applied: 1 writes") }, "\(report.problems)")
    }

    @Test(arguments: [true, false]) func killedMemberIsSalvagedFromItsWALAndLog(hasFlushed: Bool) throws {
        let testDir = try TestDirectory()
        let server = try Server(
            testDir("data"), flags: ["--history-retention", "0"],
            environment: hasFlushed ? [:] : ["ETCLITE_FAILPOINT": "tree.write.begin:600000ms"])
        let expected = try populate(server)
        let state = server.directory + "/member/tree.db"
        if hasFlushed {
            try #require(try eventually { try Program.sqlite3(state, "SELECT 1 FROM v3_keys").text.hasPrefix("1") })
        }
        server.kill()
        let before = try Sample.fingerprint(server.directory)
        try #require(Files.size(server.directory + "/member/tree.db-wal") > 0)
        #expect(try salvage(server.directory, into: testDir("new"), expected).report.lossless)
        #expect(try Sample.fingerprint(server.directory) == before)
    }

    @Test func lostAuthTablesNeverSilentlyOpenTheCluster() throws {
        let testDir = try TestDirectory()
        let expected = try makeCompacted(at: testDir("data")) { server in
            let client = V3JSONClient(port: server.port)
            try #require(try client.call("auth/user/add", ["name": "root", "password": "secret"]) != nil)
            try #require(try client.call("auth/role/add", ["name": "root"]) != nil)
            try #require(try client.call("auth/user/grant", ["user": "root", "role": "root"]) != nil)
            try #require(try client.call("auth/enable", [:]) != nil)
        }
        let file = testDir("data") + "/member/tree.db"
        try corrupt(rootPages(file, "v3_auth"), of: file)
        let (report, _) = try salvage(testDir("data"), into: testDir("new"), expected)
        #expect(report.problems.contains { $0.contains("authentication is on") }, "\(report.problems)")
        let server = try Server(testDir("new"))
        let client = V3JSONClient(port: server.port)
        #expect(try client.put("/a", "1") == nil)
        #expect(try client.call("auth/authenticate", ["name": "root", "password": "secret"]) != nil)

        try corrupt(rootPages(file, "v3_users"), of: file)
        let rejected = try Program.etcliteutl("salvage", testDir("data"), "--into", testDir("open"))
        #expect(
            rejected.termination == .exit(1) && rejected.text.contains("--without-auth")
                && !Files.exists(testDir("open")))
        let forced = try Program.etcliteutl("salvage", testDir("data"), "--into", testDir("open"), "--without-auth")
        #expect(forced.termination == .exit(1) && forced.text.contains("v3 AUTHENTICATION IS OFF"), "\(forced.text)")
        #expect(Files.exists(testDir("open")))
    }

    @Test func checkAndSalvageNameTheRemedyThatLosesLeast() throws {
        let testDir = try TestDirectory()
        let expected = try makeCompacted(at: testDir("data"))
        for (directory, command) in [(testDir("data"), "salvage"), (testDir("data-full"), "replay")] {
            try corrupt(rootPages(directory + "/member/tree.db", "nodes"), of: directory + "/member/tree.db")
            let check = try Program.etcliteutl("check", directory)
            #expect(
                check.text.hasSuffix("etcliteutl \(command) \(directory) --into \(directory).new\n"), "\(check.text)")
            #expect(try salvage(directory, into: testDir("new"), expected).report.canReplay == (command == "replay"))
        }
        try Files.write([UInt8](repeating: 0, count: 100_000), to: testDir("data") + "/member/tree.db")
        let nothing = try Program.etcliteutl("salvage", testDir("data"), "--into", testDir("none"))
        #expect(nothing.termination == .exit(1) && nothing.text.contains("has no readable table"), "\(nothing.text)")
        #expect(!Files.exists(testDir("none")))
    }
}
