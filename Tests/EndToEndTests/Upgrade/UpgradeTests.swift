import Foundation
import TestSupport
import Testing

/// Opens data directories written by earlier releases (see `Releases/make`), and compares the responses with those recorded
/// before each release was killed.
@Suite("Data directories of earlier releases", .blocking, .enabled(if: Program.isInstalled("tar"), "needs tar"))
struct UpgradeTests {
    private static let releasesDirectory = Repository.endToEndTests + "/Releases/"
    /// Each release is named after its latest migration.
    static let releases = ["schema-4", "schema-7", "schema-8", "schema-12", "schema-13"]

    private func unpack(_ release: String, to directory: String) throws {
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        #expect(try Run("tar", ["-xzf", Self.releasesDirectory + release + ".tar.gz", "-C", directory]).succeeded)
    }

    private func expectRecordedResponses(_ release: String, _ server: Server) throws {
        let lines = String(decoding: try Files.read(Self.releasesDirectory + release + ".txt"), as: UTF8.self).split(
            separator: "\n"
        ).map(String.init)
        try #require(lines.count > 20 && lines.count.isMultiple(of: 2))
        let client = server.client()
        // The remaining TTLs decrease over time.
        func withoutTTL(_ response: String) -> String { response.replacing(/"ttl":\d+/, with: "") }
        for line in stride(from: 0, to: lines.count, by: 2) {
            if lines[line].hasPrefix("{") {
                let range = try Run("curl", ["-s", "http://127.0.0.1:\(server.port)/v3/kv/range", "-d", lines[line]]).text
                #expect(range.contains(lines[line + 1]), "\(lines[line])")
                continue
            }
            let response = try client.request("GET", lines[line]).text.trimmingCharacters(in: .newlines)
            #expect(withoutTTL(response) == withoutTTL(lines[line + 1]), "\(lines[line])")
        }
    }

    @Test("An old directory opens, returns the recorded responses, and accepts new writes", arguments: releases)
    func oldDirectoryServesRecordedResponsesAndAcceptsWrites(_ release: String) throws {
        let testDir = try TestDirectory()
        try unpack(release, to: testDir("data"))
        let server = try Server(testDir("data"))
        try expectRecordedResponses(release, server)
        let index = try server.client().put("/new", "1").index
        #expect(index > 220)
        #expect(try eventually { try server.client().get("/short").status == 404 }, "the key should have expired long ago")
        server.kill()
        try server.restart()
        try expectRecordedResponses(release, server)
        #expect(try server.client().get("/new").decodeBody().node?.modifiedIndex == index)
        try server.stop()
        let check = try Program.etcliteutl("check", server.directory)
        #expect(check.succeeded, "\(check.text)")
    }

    @Test(.enabled(if: Program.isInstalled("sqlite3"), "needs sqlite3"))
    func stateDatabaseCheckpointedByShellAfterCrashIsRejectedUnchangedOrHealed() throws {
        let testDir = try TestDirectory()
        try unpack("schema-13", to: testDir("data"))
        let tree = testDir("data") + "/member/tree.db"
        #expect(try Run("sqlite3", [tree, "SELECT count(*) FROM nodes"]).succeeded)
        let before = try Files.read(tree)
        let failure = #expect(throws: (any Error).self) { try Server(testDir("data"), flags: ["--auto-heal=false"]) }
        #expect("\(String(describing: failure))".contains("The file was not upgraded"), "\(String(describing: failure))")
        #expect(try Files.read(tree) == before)
        #expect(try Server(testDir("data")).log.contains("healed from its log"))
    }

    @Test("Before the upgrade, etcliteutl lists the v2 nodes of an old directory and no v3 keys", arguments: releases.prefix(3))
    func oldDirectoryIsListedOfflineBeforeUpgrade(_ release: String) throws {
        let testDir = try TestDirectory()
        try unpack(release, to: testDir("data"))
        let nodes = try Program.etcliteutl("ls", testDir("data"))
        #expect(nodes.succeeded && nodes.text.hasPrefix("/"), "\(nodes.text)")
        let keys = try Program.etcliteutl("ls", testDir("data"), "--v3")
        #expect(keys.succeeded && keys.text == "etcliteutl: only the v2 store has matching keys; omit --v3\n", "\(keys.text)")
        let key = try Program.etcliteutl("get", testDir("data"), "--v3", "nothing")
        #expect(key.termination == .exit(1) && key.text.contains("key not found"), "\(key.text)")
    }

    @Test("On a full disk, the first start either succeeds or exits with the reason, and loses nothing", arguments: [0, 64, 700])
    func upgradeOnFullDiskLosesNothing(kilobytesFree: Int) throws {
        let testDir = try TestDirectory()
        guard let disk = try SmallDisk(testDir("disk"), megabytes: 40) else {
            print("not tested: an upgrade on a full disk (mounting a small file system is not allowed here)")
            return
        }
        try unpack("schema-4", to: disk.path + "/data")
        try Files.write([UInt8](repeating: 1, count: kilobytesFree << 10), to: disk.path + "/room")
        try disk.fill("filler")
        Files.remove(disk.path + "/room")
        // The symbolic link keeps the server's log file off the full disk.
        try FileManager.default.createSymbolicLink(atPath: testDir("data"), withDestinationPath: disk.path + "/data")
        let server = try Server(spawning: testDir("data"))
        #expect(
            eventually(within: Server.startSeconds) {
                server.child.termination != nil || server.log.contains("ready to serve client requests")
            })
        if let termination = server.child.termination {
            #expect(termination == .exit(1) && server.log.contains("no space left on the device"), "\(server.log)")
        }
        server.kill()
        Files.remove(disk.path + "/filler")
        try server.restart()
        try expectRecordedResponses("schema-4", server)
    }

    @Test("After a kill at any point of the first start, a later start serves the same data", arguments: releases)
    func killDuringUpgradeLosesNothing(_ release: String) throws {
        let testDir = try TestDirectory()
        try unpack(release, to: testDir("data"))
        for step in 0..<12 {
            let server = try Server(spawning: testDir("data"))
            usleep(UInt32(step) * 8000)
            server.kill()
        }
        try expectRecordedResponses(release, try Server(testDir("data")))
    }
}

extension UpgradeTests {
    /// `ETCLITE_UPGRADE_KEYS=1000000`, with a release build in `ETCLITE_BIN`, measures a large upgrade.
    private static let bulkKeys = Schema7Keys(
        count: ProcessInfo.processInfo.environment["ETCLITE_UPGRADE_KEYS"].flatMap { Int($0) } ?? Soak.count(5000, soak: 20_000))

    private func listing(_ number: Int, _ client: HTTPClient) throws -> HTTPClient.Response {
        try client.get("/many\(number)", "sorted=true")
    }

    /// Verifies every key. Returns a hash of each listing, for faster comparison later.
    private func requireManyKeys(_ server: Server) throws -> [Int] {
        let client = server.client()
        var hashes: [Int] = []
        for number in 0..<Self.bulkKeys.directories {
            let response = try listing(number, client)
            let files = try response.decodeBody().node?.files ?? [:]
            let wrong = stride(from: number, to: Self.bulkKeys.count, by: Self.bulkKeys.directories).first { key in
                Int(files["/many\(number)/key\(key)"]?.value ?? "") != key
            }
            try #require(wrong == nil)
            hashes.append(response.text.hashValue)
        }
        return hashes
    }

    /// Stops the server and verifies its files.
    private func requireUpgraded(_ server: Server, hash: String) throws {
        try expectRecordedResponses("schema-7", server)
        #expect(try server.stop() == .signal(SIGTERM), "\(server.log)")
        let check = try Run(Program.offlineTool, ["check", server.directory], seconds: 600)
        #expect(check.succeeded && check.text.contains("state hash \(hash)"), "\(check.text)")
    }

    @Test("After a kill at several points of a large upgrade, a later start serves all keys with the same state hash")
    func killDuringLargeUpgradePreservesStateHash() throws {
        let testDir = try TestDirectory()
        try unpack("schema-7", to: testDir("older"))
        let hash = try Self.bulkKeys.add(to: testDir("older"))
        func freshCopy() throws {
            Files.remove(testDir("data"))
            try Files.copy(testDir("older"), to: testDir("data"))
            // Otherwise the server's first fsync would also have to write out the copy.
            for file in ["log.db", "log.db-wal", "tree.db"] {
                try FileHandle(forUpdatingAtPath: testDir("data/member/\(file)"))?.synchronize()
            }
        }
        try freshCopy()
        let start = monotonicSeconds
        let first = try Server(testDir("data"))
        #expect(try first.client().get("/many0/key0").status == 200)
        let seconds = monotonicSeconds - start
        let (file, memory) = (Files.size(testDir("older/member/tree.db")) >> 20, try first.child.bytes(of: .peak) >> 20)
        print(
            "upgrade of \(Self.bulkKeys.count) keys (\(file) MB) to the first GET: \(Int(seconds * 1000)) ms, at most \(memory) MB of memory"
        )
        let listings = try requireManyKeys(first)
        try requireUpgraded(first, hash: hash)
        var early = 0
        let steps = Soak.count(4, soak: 10)
        for step in 0..<steps {
            try freshCopy()
            let server = try Server(spawning: testDir("data"))
            Thread.sleep(forTimeInterval: seconds * (Double(step) + 0.5) / Double(steps))
            server.kill()
            #expect(server.child.termination == .signal(SIGKILL), "\(server.log)")
            if !server.log.contains("ready to serve client requests") { early += 1 }
            try server.restart()
            let client = server.client()
            let changed = try listings.indices.filter { try listing($0, client).text.hashValue != listings[$0] }
            #expect(changed.isEmpty, "step \(step)")
            try requireUpgraded(server, hash: hash)
        }
        print("kill -9 during the upgrade: \(early) of \(steps) came before the server was ready")
    }
}
