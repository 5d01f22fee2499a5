import Foundation
import TestSupport
import Testing

@Suite("At the default quota", .blocking)
struct DefaultQuotaTests {
    private static let warning = "is exempt from the default quota"
    private static let valueBytes = 300_000

    /// Puts a new key with a value that does not compress.
    private func put(through port: UInt16) throws -> Bool {
        let random = try #require(FileHandle(forReadingAtPath: "/dev/urandom"))
        return try GRPCWriter(port: port).put("/fill/" + UUID().uuidString, random.readData(ofLength: Self.valueBytes))
            != nil
    }

    private func hasAlarm(_ port: UInt16) throws -> Bool {
        try V3JSONClient(port: port).call("maintenance/alarm", [:])?["alarms"] != nil
    }

    private func status(_ field: String, of port: UInt16) throws -> Int {
        let text = try V3JSONClient(port: port).call("maintenance/status", [:])?[field] as? String
        guard let text, let number = Int(text) else { throw Failure("the status has no \(field)") }
        return number
    }

    private func quota(_ port: UInt16) throws -> Int { try status("dbSizeQuota", of: port) }

    private func fillToQuota(through port: UInt16) throws {
        let isRaised = try eventually(within: 120) {
            while try put(through: port) {}
            return try hasAlarm(port)
        }
        try #require(isRaised)
    }

    private func backUp(_ port: UInt16, to path: String) throws {
        let run = try Program.etcliteutl("backup", "--endpoints", "http://127.0.0.1:\(port)", path)
        try #require(run.succeeded, "\(run.text)")
    }

    private func restore(_ backup: String, to disk: SmallDisk) throws -> Server {
        let run = try Program.etcliteutl("restore", backup, "--data-dir", disk.path + "/restored")
        try #require(run.succeeded, "\(run.text)")
        return try Server(disk.path + "/restored")
    }

    /// Deleting the small values rewrites each page. The large ones would all stay in the events.
    @Test(arguments: [3500, 100_000])
    func writesResumeAfterTheWholeV2StoreIsDeleted(valueBytes: Int) throws {
        let testDir = try TestDirectory()
        let disk = try SmallDisk.mount(testDir("disk"), megabytes: 32)
        defer { extendLifetime(disk) }
        let server = try Server(disk.path + "/data")
        let client = server.client()
        let value = String(repeating: "v", count: valueBytes)
        var number = 0
        while try client.putWithoutEcho("/jobs/\(number)", value).isSuccess { number += 1 }
        try #require(number * valueBytes > 4 << 20)
        try #require(try client.request("DELETE", "/v2/keys/jobs?recursive=true").isSuccess)
        let tree = server.directory + "/member/tree.db"
        try #require(
            try eventually { try Program.sqlite3(tree, "SELECT count(*) FROM nodes").text == "0\n" }, "\(server.log)")
        for key in 0..<20 {
            try #require(try eventually { try client.putWithoutEcho("/after/\(key)", value).isSuccess })
        }
    }

    @Test func memberReturnsBySnapshotAndGainsNoExemption() throws {
        let testDir = try TestDirectory()
        let names = ["a", "b", "c"]
        let disks = try names.map { try SmallDisk.mount(testDir("disk-" + $0), megabytes: 64) }
        defer { extendLifetime(disks) }
        let cluster = try LocalCluster(
            names, in: testDir, flags: ["--snapshot-count=5", "--snapshot-catchup-entries=5"],
            directories: Dictionary(uniqueKeysWithValues: zip(names, disks.map { $0.path + "/data" })))
        try cluster.start()
        let leader = try cluster.leader()
        let absent = cluster.followers(of: leader)[0]
        try fillToQuota(through: leader.port)
        try absent.stop()
        let client = V3JSONClient(port: leader.port)
        let last = try status("raftIndex", of: leader.port)
        // The log of a store this large is retained by its bytes, and the alarm admits only deletions.
        let absentKey = V3JSONClient.base64(String(repeating: "k", count: Self.valueBytes))
        let isCompacted = try eventually(within: 60) {
            _ = try client.call("kv/deleterange", ["key": absentKey])
            return cluster.running.allSatisfy { $0.compactedIndex > last }
        }
        try #require(isCompacted)
        try absent.spawn()
        try absent.awaitLog("receiving database snapshot", within: 90)
        try absent.awaitReady()
        #expect(!absent.log.contains(Self.warning))
        try cluster.stopAndExpectNoViolations()
    }

    @Test func filledStoreKeepsItsQuotaAfterACrashAndARestore() throws {
        let testDir = try TestDirectory()
        let disk = try SmallDisk.mount(testDir("disk"), megabytes: 32)
        let server = try Server(disk.path + "/data")
        try fillToQuota(through: server.port)
        try backUp(server.port, to: testDir("backup.db"))
        server.kill()
        try server.restart()
        #expect(try eventually { try quota(server.port) < 13 << 20 })
        try server.stop()
        Files.remove(server.directory)
        let restored = try restore(testDir("backup.db"), to: disk)
        #expect(try eventually { try quota(restored.port) < 13 << 20 })
        extendLifetime(disk)
    }

    @Test func storeThatIsRestoredAboveTheQuotaTakesWrites() throws {
        let testDir = try TestDirectory()
        let source = try Server(testDir("source"))
        for _ in 0..<(14 << 20) / Self.valueBytes { try #require(try put(through: source.port)) }
        try backUp(source.port, to: testDir("backup.db"))
        let disk = try SmallDisk.mount(testDir("disk"), megabytes: 40)
        let restored = try restore(testDir("backup.db"), to: disk)
        try #require(eventually { restored.log.contains(Self.warning) })
        #expect(try put(through: restored.port) && !hasAlarm(restored.port))
        extendLifetime(disk)
    }

    @Test func snapshotPassesTheExemptionOn() throws {
        let testDir = try TestDirectory()
        let disks = try ["a", "b"].map { try SmallDisk.mount(testDir($0), megabytes: 48) }
        defer { extendLifetime(disks) }
        let cluster = try LocalCluster(["a"], in: testDir, flags: SmallDisk.withoutQuota)
        try cluster.start()
        let first = try cluster["a"]
        for _ in 0..<(20 << 20) / Self.valueBytes { try #require(try put(through: first.port)) }
        try first.stop()
        first.flags.removeAll { SmallDisk.withoutQuota.contains($0) }
        try first.start()
        try first.awaitLog(Self.warning)

        // The quota is the lower report of the two.
        let second = try cluster.add("b", by: first)
        second.flags.removeAll { SmallDisk.withoutQuota.contains($0) }
        try second.start()
        try second.awaitLog(Self.warning)
        #expect(try put(through: second.port))
        #expect(!cluster.members.contains { $0.log.contains("raising the NOSPACE alarm") })
    }

    @Test func baseSnapshotIsArchivedAndRestoredWithoutAThirdCopy() throws {
        let testDir = try TestDirectory()
        let disk = try SmallDisk.mount(testDir("disk"), megabytes: 64)
        let server = try Server(disk.path + "/data")
        let archive = testDir("archive")
        try fillToQuota(through: server.port)
        let keys = try Program.etcliteutl("ls", server.directory, "--v3").text
        try server.stop()
        try FileManager.default.createDirectory(atPath: archive, withIntermediateDirectories: true)
        try server.restart(moreFlags: ["--history-retention", "0", "--archive-command", "cp %p \(archive)/%f"])
        let hasBase = eventually(within: 90) { Files.names(archive).contains { $0.contains("base-") } }
        try #require(hasBase, "\(server.log)")
        try #require(eventually { Files.names(server.directory + "/member/transfer").isEmpty })
        try server.stop()
        Files.remove(server.directory)
        let run = try Program.etcliteutl(
            "restore", "--list-command", "ls \(archive)", "--restore-command", "cp \(archive)/%f %p", "--data-dir",
            server.directory)
        try #require(run.succeeded, "\(run.text)")
        #expect(try Program.etcliteutl("ls", server.directory, "--v3").text == keys)
        extendLifetime(disk)
    }

    @Test func rootCountsTheReserveOfExt4() throws {
        let testDir = try TestDirectory()
        let disk = try FreezableDisk(testDir("disk"))
        var volume = statvfs()
        statvfs(disk.path, &volume)
        try #require(
            try Run("fallocate", ["-l", "\(volume.f_bavail * volume.f_frsize)", disk.path + "/filler"]).succeeded)
        let server = try Server(disk.path + "/data")
        #expect(try eventually { try quota(server.port) > 16 << 20 })
        #expect(try put(through: server.port))
        try server.stop()
        extendLifetime(disk)
    }
}
