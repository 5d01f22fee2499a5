import Foundation
import TestSupport
import Testing

@Suite("A store that fills its disks", .blocking)
struct FullStoreTests {
    private let value = String(repeating: "val", count: 65_000)

    private func put(through port: UInt16) throws -> Bool { try V3JSONClient(port: port).put("k", value) != nil }

    @discardableResult
    private func control(_ port: UInt16, _ arguments: String...) throws -> String {
        let options = ["--endpoints", "http://127.0.0.1:\(port)", "--command-timeout", "60s"]
        let run = try Run(Program.client, options + arguments, environment: ["ETCDCTL_API": "3"])
        #expect(run.succeeded, "\(arguments): \(run.text)")
        return run.text
    }

    private func fillUntilAlarm(through port: UInt16) throws {
        let isRaised = try eventually(within: 120) {
            while try put(through: port) {}
            return try control(port, "alarm", "list").contains("NOSPACE")
        }
        try #require(isRaised)
    }

    private func compact(through port: UInt16) throws {
        try control(port, "compaction", "--physical", "\(V3JSONClient(port: port).range("/").revision)")
    }

    @Test(arguments: [["a"], ["a", "b", "c"]])
    func usualCureWorksAfterRevisionsHaveFilledTheDisks(names: [String]) throws {
        let testDir = try TestDirectory()
        let disks = try names.map { try SmallDisk.mount(testDir("disk-" + $0), megabytes: 32) }
        defer { extendLifetime(disks) }
        let directories = Dictionary(uniqueKeysWithValues: zip(names, disks.map { $0.path + "/data" }))
        let cluster = try LocalCluster(names, in: testDir, directories: directories)
        try cluster.start()
        let port = cluster.ports[0]
        try fillUntilAlarm(through: port)
        for port in cluster.ports { try control(port, "snapshot", "save", testDir("\(port).db")) }
        try control(port, "del", "k")
        try compact(through: port)
        for port in cluster.ports { try control(port, "defrag") }
        try control(port, "alarm", "disarm")
        #expect(try eventually { try put(through: port) })
        try cluster.stopAndExpectNoViolations()
    }

    /// As 1.0 leaves it: no free byte, entries that are not flushed, and the smallest history.
    @Test func directoryThatWasFilledWithoutAQuotaCanBeCompacted() throws {
        let testDir = try TestDirectory()
        let disk = try SmallDisk.mount(testDir("disk"), megabytes: 200)
        let old = try Server(
            disk.path + "/data", flags: SmallDisk.withoutQuota + ["--history-max-bytes", "\(4 << 20)"])
        // Until the volume shrinks, this file keeps the member from giving up its history.
        try #require(try Run("fallocate", ["-l", "168M", disk.path + "/filler"]).succeeded)
        while try eventually(within: 5, { try put(through: old.port) }) {}
        old.kill()
        Files.remove(disk.path + "/filler")
        try #require(try Run("mount", ["-o", "remount,size=32m", disk.path]).succeeded)

        let server = try Server(old.directory)
        try #require(
            try eventually(within: 60) { try control(server.port, "alarm", "list").contains("NOSPACE") },
            "\(server.log)")
        #expect(try eventually { try server.client().metric("etclite_write_stalled") == 0 })
        try compact(through: server.port)
        #expect(try eventually(within: 60) { try put(through: server.port) })
        extendLifetime(disk)
    }

    @Test func soleMemberThatCannotWriteItsVoteServesEveryAcknowledgedWrite() throws {
        try Program.skipUnlessInstalled("clang")
        let testDir = try TestDirectory()
        // A start first writes the last transaction again, and then the vote.
        let disk = try FillingDisk(at: "log.db-wal", after: 1, in: testDir)
        let server = try Server(testDir("data"))
        // Leaves all pages in the file.
        try server.stop()
        try server.restart()
        for number in 0..<5 { try #require(try V3JSONClient(port: server.port).put("/\(number)", "1") != nil) }
        server.kill()
        try disk.arm()
        try server.restart(environment: disk.environment)
        let client = V3JSONClient(port: server.port)
        #expect(try client.range("/").states.count == 5)
        let fileBytes = Files.size(server.directory + "/member/tree.db")
        let reported = try client.call("maintenance/status", [:])?["dbSize"] as? String
        #expect(Int(reported ?? "") ?? 0 >= fileBytes)
        #expect(try client.put("/rejected", "1") == nil)
        disk.freeSpace()
        #expect(try eventually { try client.put("/after", "1") != nil })
    }

    @Test func othersClearTheAlarmOfAMemberThatIsDown() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        try cluster["a"].flags += ["--quota-backend-bytes", "2000000"]
        try cluster.start()
        try fillUntilAlarm(through: cluster["a"].port)
        let port = try cluster["c"].port
        #expect(
            try !eventually(within: 1) { try put(through: port) }, "the alarm is that member's to clear while it runs")
        try cluster["a"].kill()
        #expect(try eventually(within: 60) { try put(through: port) })
    }

    @Test func oneSmallDiskRaisesNoAlarm() throws {
        let testDir = try TestDirectory()
        let disk = try SmallDisk.mount(testDir("disk"), megabytes: 12)
        defer { extendLifetime(disk) }
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir, directories: ["a": disk.path + "/data"])
        try cluster.start()
        for _ in 0..<80 { try #require(try put(through: cluster["b"].port)) }
        #expect(try eventually(within: 60) { try cluster["a"].looksDead })
        #expect(try control(cluster["b"].port, "alarm", "list").isEmpty)
    }

    @Test func restartedMemberClearsItsOwnAlarmButNotAnOperators() throws {
        let testDir = try TestDirectory()
        let disk = try SmallDisk.mount(testDir("disk"), megabytes: 32)
        defer { extendLifetime(disk) }
        let server = try Server(disk.path + "/data")
        try fillUntilAlarm(through: server.port)
        server.kill()
        #expect(try Run("mount", ["-o", "remount,size=200m", disk.path]).succeeded)
        try server.restart()
        #expect(try eventually { try put(through: server.port) })

        let client = V3JSONClient(port: server.port)
        let id = try #require(try client.call("maintenance/status", [:])?["leader"])
        #expect(
            try client.call("maintenance/alarm", ["action": "ACTIVATE", "alarm": "NOSPACE", "memberID": id]) != nil)
        try server.stop()
        try server.restart()
        #expect(try !eventually(within: 2) { try put(through: server.port) })
    }
}
