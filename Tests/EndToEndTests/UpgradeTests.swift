import Foundation
import Testing

/// Data directories that releases have written (`Releases/make`), with what they answered before they were killed.
@Suite("Directories of earlier releases", .blocking, .enabled(if: Program.isInstalled("tar"), "needs tar"))
struct UpgradeTests {
    private static let folder = URL(fileURLWithPath: #filePath).deletingLastPathComponent().path + "/Releases/"
    /// By the newest migration that they know.
    static let releases = ["schema-4", "schema-7", "schema-8", "schema-12", "schema-13"]

    private func unpack(_ release: String, to directory: String) throws {
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        #expect(try Run("tar", ["-xzf", Self.folder + release + ".tar.gz", "-C", directory]).isClean)
    }

    private func requireAnswers(_ release: String, _ server: Server) throws {
        let lines = String(decoding: try Files.read(Self.folder + release + ".txt"), as: UTF8.self).split(separator: "\n").map(String.init)
        try #require(lines.count > 20 && lines.count.isMultiple(of: 2))
        let client = server.client()
        // Seconds that are left become fewer.
        func timeless(_ answer: String) -> String { answer.replacing(/"ttl":\d+/, with: "") }
        for line in stride(from: 0, to: lines.count, by: 2) {
            if lines[line].hasPrefix("{") {
                let range = try Run("curl", ["-s", "http://127.0.0.1:\(server.port)/v3/kv/range", "-d", lines[line]]).text
                #expect(range.contains(lines[line + 1]), "\(lines[line])")
                continue
            }
            let answer = try client.request("GET", lines[line]).text.trimmingCharacters(in: .newlines)
            #expect(timeless(answer) == timeless(lines[line + 1]), "\(lines[line])")
        }
    }

    @Test("They open, say what they said, and go on", arguments: releases)
    func opens(_ release: String) throws {
        let place = try Workplace()
        try unpack(release, to: place("data"))
        let server = try Server(place("data"))
        try requireAnswers(release, server)
        let index = try server.client().put("/new", "1").index
        #expect(index > 220)
        #expect(try eventually { try server.client().get("/short").status == 404 }, "its time was over long ago")
        server.kill()
        try server.restart()
        try requireAnswers(release, server)
        #expect(try server.client().get("/new").answer().node?.modifiedIndex == index)
        try server.stop()
        let check = try Program.etcliteutl("check", server.directory)
        #expect(check.isClean, "\(check.text)")
    }

    @Test(.enabled(if: Program.isInstalled("sqlite3"), "needs sqlite3"))
    func treeThatAShellCheckpointedAfterACrashIsRefusedUnchanged() throws {
        let place = try Workplace()
        try unpack("schema-13", to: place("data"))
        let tree = place("data") + "/member/tree.db"
        #expect(try Run("sqlite3", [tree, "SELECT count(*) FROM nodes"]).isClean)
        let before = try Files.read(tree)
        let failure = #expect(throws: (any Error).self) { try Server(place("data")) }
        #expect("\(String(describing: failure))".contains("The file was not upgraded"), "\(String(describing: failure))")
        #expect(try Files.read(tree) == before)
    }

    @Test("Before their first start they list their nodes, and no keys of the v3 API", arguments: releases.prefix(3))
    func listed(_ release: String) throws {
        let place = try Workplace()
        try unpack(release, to: place("data"))
        let nodes = try Program.etcliteutl("ls", place("data"))
        #expect(nodes.isClean && nodes.text.hasPrefix("/"), "\(nodes.text)")
        let keys = try Program.etcliteutl("ls", place("data"), "--v3")
        #expect(keys.isClean && keys.text.isEmpty, "\(keys.text)")
        let key = try Program.etcliteutl("get", place("data"), "--v3", "nothing")
        #expect(key.ending == .exit(1) && key.text.contains("key not found"), "\(key.text)")
    }

    @Test("Where the disk is full, the first start serves or says why it ends, and loses nothing", arguments: [0, 64, 700])
    func fullDisk(kilobytesFree: Int) throws {
        let place = try Workplace()
        guard let disk = try SmallDisk(place("disk"), megabytes: 40) else {
            print("not tested: an upgrade on a full disk (mounting a small file system is not allowed here)")
            return
        }
        try unpack("schema-4", to: disk.path + "/data")
        try Files.write([UInt8](repeating: 1, count: kilobytesFree << 10), to: disk.path + "/room")
        try disk.fill("filler")
        Files.remove(disk.path + "/room")
        // What the server says goes to another disk.
        try FileManager.default.createSymbolicLink(atPath: place("data"), withDestinationPath: disk.path + "/data")
        let server = try Server(spawning: place("data"))
        #expect(eventually(within: Server.startSeconds) { server.child.ended != nil || server.log.contains("ready to serve client requests") })
        if let ending = server.child.ended {
            #expect(ending == .exit(1) && server.log.contains("no space left on the device"), "\(server.log)")
        }
        server.kill()
        Files.remove(disk.path + "/filler")
        try server.restart()
        try requireAnswers("schema-4", server)
    }

    @Test("Killed at any moment of its first start, a later one finds the same", arguments: releases)
    func killed(_ release: String) throws {
        let place = try Workplace()
        try unpack(release, to: place("data"))
        for step in 0..<12 {
            let server = try Server(spawning: place("data"))
            usleep(UInt32(step) * 8000)
            server.kill()
        }
        try requireAnswers(release, try Server(place("data")))
    }
}

extension UpgradeTests {
    /// `ETCLITE_UPGRADE_KEYS=1000000`, with a release build in `ETCLITE_BIN`, measures a large upgrade.
    private static let many = OlderKeys(count: ProcessInfo.processInfo.environment["ETCLITE_UPGRADE_KEYS"].flatMap { Int($0) } ?? 20_000)

    private func listing(_ number: Int, _ client: HTTPClient) throws -> HTTPClient.Response { try client.get("/many\(number)", "sorted=true") }

    /// Looks at each key. Returns a hash of each listing, which is quicker to compare.
    private func requireManyKeys(_ server: Server) throws -> [Int] {
        let client = server.client()
        var hashes: [Int] = []
        for number in 0..<Self.many.directories {
            let response = try listing(number, client)
            let files = try response.answer().node?.files ?? [:]
            let wrong = stride(from: number, to: Self.many.count, by: Self.many.directories).first { key in
                Int(files["/many\(number)/key\(key)"]?.value ?? "") != key
            }
            try #require(wrong == nil)
            hashes.append(response.text.hashValue)
        }
        return hashes
    }

    /// Stops the server and looks at its files.
    private func requireUpgraded(_ server: Server, hash: String) throws {
        try requireAnswers("schema-7", server)
        #expect(try server.stop() == .signal(SIGTERM), "\(server.log)")
        let check = try Run(Program.offlineTool, ["check", server.directory], seconds: 600)
        #expect(check.isClean && check.text.contains("state hash \(hash)"), "\(check.text)")
    }

    @Test("With many keys, killed at ten moments of its first start: a later one serves them all, with the same state hash")
    func manyKeys() throws {
        let place = try Workplace()
        try unpack("schema-7", to: place("older"))
        let hash = try Self.many.add(to: place("older"))
        func freshCopy() throws {
            Files.remove(place("data"))
            try Files.copy(place("older"), to: place("data"))
            // Else the server's first fsync would write the copy.
            for file in ["log.db", "log.db-wal", "tree.db"] { try FileHandle(forUpdatingAtPath: place("data/member/\(file)"))?.synchronize() }
        }
        try freshCopy()
        let start = steadySeconds
        let first = try Server(place("data"))
        #expect(try first.client().get("/many0/key0").status == 200)
        let seconds = steadySeconds - start
        let (file, memory) = (Files.size(place("older/member/tree.db")) >> 20, try first.child.bytes(of: .peak) >> 20)
        print("upgrade of \(Self.many.count) keys (\(file) MB) to the first GET: \(Int(seconds * 1000)) ms, at most \(memory) MB of memory")
        let listings = try requireManyKeys(first)
        try requireUpgraded(first, hash: hash)
        var early = 0
        for step in 0..<10 {
            try freshCopy()
            let server = try Server(spawning: place("data"))
            Thread.sleep(forTimeInterval: seconds * (Double(step) + 0.5) / 10)
            server.kill()
            #expect(server.child.ended == .signal(SIGKILL), "\(server.log)")
            if !server.log.contains("ready to serve client requests") { early += 1 }
            try server.restart()
            let client = server.client()
            let changed = try listings.indices.filter { try listing($0, client).text.hashValue != listings[$0] }
            #expect(changed.isEmpty, "moment \(step)")
            try requireUpgraded(server, hash: hash)
        }
        print("kill -9 during the upgrade: \(early) of 10 came before the server was ready")
    }
}
