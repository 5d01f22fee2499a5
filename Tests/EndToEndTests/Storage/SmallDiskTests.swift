import Foundation
import StorageFiles
import TestSupport
import Testing

@Suite("Disks with little free space", .blocking)
struct SmallDiskTests {
    private let value = String(repeating: "v", count: 100_000)

    @Test("Overwriting one key never fills the disk, also after another program took most of it")
    func overwritesNeverFillSmallDisk() throws {
        let testDir = try TestDirectory()
        let disk = try SmallDisk.mount(testDir("disk"), megabytes: 40)
        let server = try Server(disk.path + "/data", flags: ["--v2-max-events", "10"])
        let client = server.client()
        var number = 0
        func write(times: Int) throws {
            for _ in 0..<times {
                number += 1
                let response = try client.putWithoutEcho("/key", "\(number)" + value)
                try #require(response.isSuccess, "write \(number): \(response.text)")
            }
        }
        try write(times: 400)
        // The member's files grow and shrink between checkpoints, so the filler does not fit at every moment.
        while FileOperations.freeBytes(disk.path) ?? 0 < 18 << 20, number < 2000 { try write(times: 1) }
        try Files.write([UInt8](repeating: 1, count: 14 << 20), to: disk.path + "/filler")
        try write(times: 200)
    }

    @Test("A range delete that would not fit on the disk is rejected, and smaller ones make space")
    func deletionThatDoesNotFitIsRejected() throws {
        let testDir = try TestDirectory()
        let disk = try SmallDisk.mount(testDir("disk"), megabytes: 26)
        let server = try Server(disk.path + "/data", flags: ["--history-retention", "0"] + SmallDisk.withoutQuota)
        let client = V3JSONClient(port: server.port)
        func key(_ number: Int) -> String {
            V3JSONClient.base64("/k/\(100_000 + number)" + String(repeating: "k", count: 140))
        }
        for start in stride(from: 0, to: 30_000, by: 125) {
            let puts = (start..<start + 125).map { ["request_put": ["key": key($0)]] }
            try #require(try client.call("kv/txn", ["success": puts]) != nil, "\(server.log)")
        }
        let rows = {
            (try? Program.sqlite3(server.directory + "/member/tree.db", "SELECT count(*) FROM newest").text) ?? ""
        }
        try #require(eventually { rows() == "30000\n" })
        let all = #"{"key":"\#(key(0))","range_end":"\#(key(30_000))"}"#
        let rejection = try server.client().request("POST", "/v3/kv/deleterange", json: all)
        try #require(rejection.text.contains("too little disk space to delete 30000 keys at once"), "\(rejection.text)")
        for start in stride(from: 0, to: 30_000, by: 5000) {
            let part = try #require(
                try client.call("kv/deleterange", ["key": key(start), "range_end": key(start + 5000)]))
            #expect(part["deleted"] as? String == "5000")
            let revision = try #require(V3JSONClient.revision(part))
            try #require(try client.call("kv/compaction", ["revision": "\(revision)", "physical": true]) != nil)
        }
        #expect(eventually { rows() == "0\n" }, "\(server.log)")
        #expect(try client.put("/after", "1") != nil)
    }

    @Test func deletionOfShortKeysNeedsOnlyTheirSpace() throws {
        let testDir = try TestDirectory()
        let disk = try SmallDisk.mount(testDir("disk"), megabytes: 26)
        let server = try Server(disk.path + "/data", flags: ["--history-retention", "0"] + SmallDisk.withoutQuota)
        let client = V3JSONClient(port: server.port)
        for start in stride(from: 0, to: 10_000, by: 125) {
            let puts = (start..<start + 125).map { ["request_put": ["key": V3JSONClient.base64("/k/\($0)")]] }
            try #require(try client.call("kv/txn", ["success": puts]) != nil)
        }
        try server.stop()
        try disk.fill("filler", blocks: [1 << 20])
        try Files.truncate(disk.path + "/filler", to: Files.size(disk.path + "/filler") - 4 << 20)
        try server.restart()
        let all = ["key": V3JSONClient.base64("/k/"), "range_end": V3JSONClient.base64("/k0")]
        #expect(try V3JSONClient(port: server.port).call("kv/deleterange", all)?["deleted"] as? String == "10000")
        let tree = server.directory + "/member/tree.db"
        #expect(
            try eventually { try Program.sqlite3(tree, "SELECT count(*) FROM newest").text == "0\n" }, "\(server.log)")
    }

    @Test("A scratch directory that is too small is not reported as a corrupt backup")
    func verifyDoesNotBlameBackupForFullScratchDisk() throws {
        let testDir = try TestDirectory()
        let disk = try SmallDisk.mount(testDir("disk"), megabytes: 1)
        let server = try Server(testDir("data"))
        for number in 0..<20 { #expect(try server.client().putWithoutEcho("/\(number)", value).isSuccess) }
        let endpoint = "http://127.0.0.1:\(server.port)"
        let unsaved = try Program.etcliteutl("backup", "--endpoints", endpoint, disk.path + "/backup.db")
        #expect(unsaved.termination == .exit(2) && unsaved.text.contains("choose another disk"), "\(unsaved.text)")
        try Files.write(try server.client().request("GET", "/etclite/backup").body, to: testDir("backup.db"))
        let run = try Program.etcliteutl("verify", testDir("backup.db"), "--scratch-dir", disk.path)
        #expect(run.termination == .exit(2) && run.text.contains("another place with --scratch-dir"), "\(run.text)")
        #expect(try Program.etcliteutl("verify", testDir("backup.db")).succeeded)
    }

    @Test("One full member of three does not fill the disks of the others")
    func fullFollowerDoesNotFillOtherDisks() throws {
        let testDir = try TestDirectory()
        var disks: [String: SmallDisk] = [:]
        for name in ["a", "b", "c"] {
            let disk = try SmallDisk.mount(testDir("disk-" + name), megabytes: 64)
            disks[name] = disk
        }
        // The store and its write buffers come close to the default quota, whose alarm would hide a disk that fills up.
        let flags = ["--v2-max-events", "10"] + SmallDisk.withoutQuota
        let cluster = try LocalCluster(
            ["a", "b", "c"], in: testDir, flags: flags, directories: disks.mapValues { $0.path + "/data" })
        try cluster.start()
        let leader = try cluster.leader()
        let full = try #require(cluster.members.first { $0 !== leader })
        let disk = try #require(disks[full.name])
        // The store and the entries that the full member misses are together larger than a disk.
        for number in 0..<Soak.count(700, soak: 800) {
            // Refill repeatedly, to use up the space that the member reclaims.
            if number >= 180, number % 10 == 0 { try disk.fill("filler") }
            #expect(try eventually { try leader.client().putWithoutEcho("/\(number % 180)", value).isSuccess })
            let others = cluster.members.filter { $0 !== full }
            if number % 50 == 49 {
                try #require(!others.contains { $0.log.contains("writes are rejected") }, "write \(number)")
            }
        }
        Files.remove(disk.path + "/filler")
        #expect(try leader.client().put("/last", "1").isSuccess)
        #expect(
            eventually(within: 120) { (try? full.client().get("/last").isSuccess) == true }, "\(full.log.suffix(1000))")
    }
}
