import Foundation
import Testing

@Suite("Disks with little free space", .blocking)
struct SmallDiskTests {
    private let value = String(repeating: "v", count: 100_000)

    @Test("Overwriting one key never fills the disk, also after another program took most of it")
    func overwritesNeverFillSmallDisk() throws {
        let testDir = try TestDirectory()
        guard let disk = try SmallDisk(testDir("disk"), megabytes: 40) else { return print("not tested: a small disk") }
        let server = try Server(disk.path + "/data", flags: ["--history-events", "10"])
        let client = server.client()
        for number in 0..<600 {
            if number == 400 { try Files.write([UInt8](repeating: 1, count: 14 << 20), to: disk.path + "/filler") }
            let response = try client.putWithoutEcho("/key", "\(number)" + value)
            try #require(response.isSuccess, "write \(number): \(response.text)")
        }
    }

    @Test("One full member of three does not fill the disks of the others")
    func fullFollowerDoesNotFillOtherDisks() throws {
        let testDir = try TestDirectory()
        var disks: [String: SmallDisk] = [:]
        for name in ["a", "b", "c"] {
            guard let disk = try SmallDisk(testDir("disk-" + name), megabytes: 64) else {
                return print("not tested: small disks")
            }
            disks[name] = disk
        }
        let cluster = try LocalCluster(
            ["a", "b", "c"], in: testDir, flags: ["--history-events", "10"], directories: disks.mapValues { $0.path + "/data" })
        try cluster.start()
        let leader = try cluster.leader()
        let full = try #require(cluster.members.first { $0 !== leader })
        let disk = try #require(disks[full.name])
        for number in 0..<800 {
            // Refill repeatedly, to use up the space that the member reclaims.
            if number >= 180, number % 10 == 0 { try disk.fill("filler") }
            #expect(try eventually { try leader.client().putWithoutEcho("/\(number % 180)", value).isSuccess })
            let others = cluster.members.filter { $0 !== full }
            if number % 50 == 49 { try #require(!others.contains { $0.log.contains("writes are refused") }, "write \(number)") }
        }
        Files.remove(disk.path + "/filler")
        #expect(try leader.client().put("/last", "1").isSuccess)
        #expect(eventually(within: 120) { (try? full.client().get("/last").isSuccess) == true }, "\(full.log.suffix(1000))")
    }
}
