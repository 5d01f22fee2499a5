import Foundation
import Testing

/// Unused disk space and memory are returned to the operating system.
@Suite("Space reclamation", .blocking)
struct SpaceReclamationTests {
    static let failpoints = ["tree.give-back"]

    private func bytes(_ directory: String) -> Int {
        let member = directory + "/member"
        return Files.names(member).reduce(0) { $0 + Files.size(member + "/" + $1) }
    }

    @Test(
        "The data directory shrinks automatically after a burst of large values is deleted, and is intact after kill -9"
    )
    func directoryShrinksAfterLargeValuesAreDeleted() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), environment: LogRetention.environment)
        let client = HTTPClient(port: server.port)
        #expect(try client.put("/kept", "1").isSuccess)
        let value = String(repeating: "v", count: 1 << 16)
        for number in 0..<1000 { #expect(try client.putWithoutEcho("/burst/\(number)", value).isSuccess) }
        // Wait until all values are on disk before deleting them.
        #expect(eventually { bytes(testDir("data")) > 100 << 20 }, "\(bytes(testDir("data")))")
        #expect(try client.request("DELETE", "/v2/keys/burst?recursive=true").isSuccess)
        // Push the burst out of the log too. The entries retained for lagging members are limited by count and by size.
        for number in 0..<LogRetention.entries + 1000 { #expect(try client.put("/small", "\(number)").isSuccess) }
        #expect(eventually(within: 90) { bytes(testDir("data")) < 30 << 20 }, "\(bytes(testDir("data")))")
        // Clients are still served while space is reclaimed.
        #expect(try client.put("/kept", "2").isSuccess)

        server.kill()
        let check = try Program.etcliteutl("check", testDir("data"))
        #expect(check.succeeded, "\(check.text)")
        try server.restart()
        #expect(try HTTPClient(port: server.port).get("/kept").text.contains("\"value\":\"2\""))
        try server.stop()
    }

    @Test("Memory needed only during writes is released when the server becomes idle")
    func memoryIsReleasedWhenIdle() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let client = server.client()
        let value = String(repeating: "v", count: 16_000)
        // The peak, because a slow machine releases memory between two flushes too.
        var busy = try server.child.bytes(of: .anonymous)
        for number in 0..<1500 {
            #expect(try client.putWithoutEcho("/burst/\(number)", value).isSuccess)
            busy = max(busy, try server.child.bytes(of: .anonymous))
        }
        #expect(
            try eventually(within: 60) { try server.child.bytes(of: .anonymous) < busy - (6 << 20) }, "of \(busy) bytes"
        )
        #expect(try client.get("/burst/7").text.contains(value))
    }

    @Test("A server that crashes while reclaiming space loses nothing and resumes after a restart")
    func crashDuringVacuumLosesNothingAndResumes() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), environment: ["ETCLITE_FAILPOINT": "tree.give-back:3"])
        let client = server.client()
        #expect(try client.put("/kept", "1").isSuccess)
        let value = String(repeating: "v", count: 1 << 16)
        for number in 0..<300 { #expect(try client.putWithoutEcho("/burst/\(number)", value).isSuccess) }
        #expect(
            eventually {
                Files.size(testDir("data") + "/member/tree.db") + Files.size(testDir("data") + "/member/tree.db-wal")
                    > 18 << 20
            })
        #expect(try client.request("DELETE", "/v2/keys/burst?recursive=true").isSuccess)
        // Push the events that refer to the values out of the history. The crash may come before the last put.
        let acknowledged = (0..<1000).prefix { (try? client.put("/small", "\($0)"))?.isSuccess == true }.count
        #expect(server.child.wait(seconds: 60) == .signal(SIGKILL))
        let check = try Program.etcliteutl("check", testDir("data"))
        #expect(check.succeeded, "\(check.text)")
        try server.restart()
        #expect(try server.client().get("/kept").text.contains("\"value\":\"1\""))
        for number in acknowledged..<1000 { #expect(try server.client().put("/small", "\(number)").isSuccess) }
        #expect(eventually(within: 60) { Files.size(testDir("data") + "/member/tree.db") < 4 << 20 })
        server.kill()
        let again = try Program.etcliteutl("check", testDir("data"))
        #expect(again.succeeded, "\(again.text)")
    }

    /// With a short history, the WAL file stays smaller than the size at which it is checkpointed.
    @Test(
        "Space is reclaimed without data loss even if another process immediately takes the freed space",
        arguments: [10, 1000])
    func vacuumCompletesOnDiskThatStaysFull(maxV2Events: Int) throws {
        let testDir = try TestDirectory()
        let disk = try SmallDisk.mount(testDir("disk"), megabytes: 180)
        let server = try Server(disk.path + "/data", flags: ["--v2-max-events", "\(maxV2Events)"])
        let client = server.client()
        #expect(try client.put("/kept", "1").isSuccess)
        let value = String(repeating: "v", count: 1 << 16)
        for number in 0..<600 { #expect(try client.putWithoutEcho("/burst/\(number)", value).isSuccess) }
        let tree = disk.path + "/data/member/tree.db"
        // On a disk that stays full, the file cannot grow by a checkpoint and the deletion cannot be flushed, so wait
        // for both.
        try #require(eventually(within: 120) { Files.size(tree + "-wal") == 0 && Files.size(tree) > 600 << 16 })
        #expect(try client.request("DELETE", "/v2/keys/burst?recursive=true").isSuccess)
        // Push the events that refer to the values out of the history.
        for number in 0..<maxV2Events { #expect(try client.put("/small", "\(number)").isSuccess) }
        try #require(try eventually { try Program.sqlite3(tree, "SELECT count(*) FROM change_values").text == "0\n" })
        #expect(
            try eventually(within: 120) {
                try disk.fill("filler", blocks: [1 << 18])
                return Files.size(tree) < 4 << 20 && Files.size(tree + "-wal") < 4 << 20
            }, "\(Files.size(tree)) \(Files.size(tree + "-wal"))")
        #expect(try client.get("/kept").text.contains("\"value\":\"1\""))
        Files.remove(disk.path + "/filler")
        #expect(try eventually { try client.put("/kept", "2").isSuccess })
        server.kill()
        let check = try Program.etcliteutl("check", server.directory)
        #expect(check.succeeded, "\(check.text)")
        try server.restart()
        #expect(try server.client().get("/kept").text.contains("\"value\":\"2\""))
    }
}
