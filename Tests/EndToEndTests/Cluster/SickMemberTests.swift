import Foundation
import TestSupport
import Testing

@Suite("Clusters: a member that is half alive", .blocking)
struct SickMemberTests {
    private let names = ["a", "b", "c"]
    private let hangs = "the disk of this member does not answer"

    private func status(_ path: String, of port: UInt16) throws -> Int {
        try HTTPClient(port: port, timeoutSeconds: 20).request("GET", path).status
    }

    private func renews(_ lease: Int, through client: V3JSONClient) throws -> Bool {
        (try client.call("lease/keepalive", ["ID": lease])?["result"] as? [String: Any])?["TTL"] != nil
    }

    private func expectSignsOfHang(on port: UInt16) throws {
        #expect(
            try eventually(within: 40, pause: 0.25) { try HTTPClient(port: port).metric("etclite_write_stalled") == 1 })
        #expect(
            try ["/health", "/readyz", "/livez", "/health?serializable=true"].map { try status($0, of: port) } == [
                503, 503, 200, 200,
            ])
        #expect(try HTTPClient(port: port).request("POST", "/v3/maintenance/status", json: "{}").text.contains(hangs))
    }

    @Test(arguments: ["log.db", "tree.db"])
    func clusterDoesEverythingWhileItsLeaderIsFrozen(file: String) throws {
        let testDir = try TestDirectory()
        let disks = try names.map { try FreezableDisk(testDir("disk-" + $0)) }
        let directories = Dictionary(uniqueKeysWithValues: zip(names, disks.map { $0.path + "/data" }))
        let cluster = try LocalCluster(names, in: testDir, directories: file == "tree.db" ? directories : [:])
        for (member, disk) in zip(cluster.members, disks) {
            member.flags += ["--wal-dir", file == "log.db" ? disk.path + "/wal" : testDir(member.name + ".wal")]
            member.flags += ["--log-outputs", "stderr,\(disk.path)/server.log"]
            member.flags += ["--archive-dir", testDir("archive"), "--archive-interval", "1s"]
        }
        try cluster.start()
        // The member with the lowest ID archives.
        let ids = try cluster.members.map { UInt64(try $0.id(), radix: 16) ?? 0 }
        let slot = try #require(ids.firstIndex(of: ids.min() ?? 0))
        let sick = cluster.members[slot]
        try cluster.moveLeader(to: sick)
        let others = cluster.followers(of: sick)
        let client = V3JSONClient(port: others[0].port)
        let v2Watch = sick.client()
        let v3Watch = sick.client()
        let reused = sick.client()
        _ = try v2Watch.watch("/never", "wait=true")
        try v3Watch.startStream("/v3/watch", json: #"{"create_request":{"key":"bmV2ZXI="}}"#)
        #expect(try v3Watch.nextChunk()?.contains("created") == true)
        #expect(try reused.put("/before", "1").isSuccess)
        // One call holds a lock, and another waits for it on the member that will freeze.
        for lease in [8, 9] { _ = try client.call("lease/grant", ["ID": lease, "TTL": 600]) }
        _ = try client.call("lock/lock", ["name": "bQ==", "lease": 8])
        let waiter = ConcurrentRequests()
        waiter.start("lock", sick.port) { [port = sick.port] _ in
            try HTTPClient(port: port, timeoutSeconds: 300).request(
                "POST", "/v3/lock/lock", json: #"{"name":"bQ==","lease":9}"#)
        }
        #expect(try eventually { try V3JSONClient(port: sick.port).range("m/").states.count == 2 })

        try disks[slot].whileFrozen {
            #expect(
                try client.call("lease/grant", ["ID": 1, "TTL": 5]) != nil
                    && client.put("/lock", "held", lease: "1") != nil)
            try sick.awaitLog("the disk of \(file) does not answer")
            try expectSignsOfHang(on: sick.port)
            #expect(eventually(within: 30) { others.contains(where: \.isLeader) })
            // Without tree.db, it serves until its write buffers are full.
            let filler = String(repeating: "v", count: 1_000_000)
            for _ in 0..<20 where file == "tree.db" {
                #expect(try others[0].client().putWithoutEcho("/filler", filler).isSuccess)
            }
            try sick.awaitLog("this member is out of service", within: 60)
            #expect(try v2Watch.nextChunk() == nil && v3Watch.nextChunk()?.contains("no connection available") == true)
            #expect(eventually { sick.looksDead })
            for (_, response) in try waiter.awaitResponses(within: 30) {
                #expect(response.status == 503, "\(response.text)")
            }
            #expect(throws: (any Error).self) { try reused.put("/during", "1") }

            #expect(try eventually(within: 40) { try client.range("/lock").states.isEmpty })
            #expect(try client.call("lease/grant", ["ID": 2, "TTL": 600]) != nil && renews(2, through: client))
            let revision = try #require(try client.put("/archived", "while frozen"))
            #expect(try client.call("kv/compaction", ["revision": revision, "physical": true]) != nil)
            for (id, member) in zip(ids, cluster.members) {
                #expect(try client.call("cluster/member/update", ["ID": "\(id)", "peerURLs": [member.peerURL]]) != nil)
            }
            #expect(
                try eventually(within: 60, pause: 0.25) {
                    try Program.etcliteutl("history", testDir("archive"), "--v3", "/archived").text.contains(
                        "while frozen")
                })
        }
        try sick.awaitLog("this member has recovered", within: 60)
        #expect(try eventually { try client.range("m/").states.count == 1 }, "the failed call has left its key")
        #expect(try status("/readyz", of: sick.port) == 200 && sick.client().put("/after", "1").isSuccess)
        try cluster.stopAndExpectNoViolations()
    }

    @Test func frozenFollowerServesUntilItsMemoryIsFull() throws {
        let testDir = try TestDirectory()
        let disk = try FreezableDisk(testDir("disk"))
        let cluster = try LocalCluster(
            names, in: testDir, flags: ["--election-timeout", "2500"], directories: ["a": disk.path + "/data"])
        try cluster.start()
        try cluster.moveLeader(to: cluster["b"])
        let follower = try cluster["a"]
        let client = V3JSONClient(port: follower.port)
        #expect(try client.call("lease/grant", ["ID": 1, "TTL": 600]) != nil)
        #expect(try client.range("/").states.isEmpty)
        try disk.whileFrozen {
            let isNoticed = try eventually(within: 60, pause: 0.25) {
                let isNoticed = follower.log.contains("the disk of log.db does not answer")
                try #require(try client.put("/key", "1") != nil && renews(1, through: client))
                return isNoticed
            }
            #expect(isNoticed)
            try expectSignsOfHang(on: follower.port)
            #expect(try client.range("/").states.count == 1)
            let other = try cluster["b"].client()
            for _ in 0..<12 {
                #expect(try other.putWithoutEcho("/large", String(repeating: "v", count: 1_000_000)).isSuccess)
            }
            #expect(eventually(within: 60) { follower.looksDead })
        }
        try follower.awaitLog("this member has recovered", within: 60)
        #expect(follower.log.ranges(of: "this member is out of service").count == 1)
        try cluster.stopAndExpectNoViolations()
    }

    @Test func writeWaitsForADiskThatIsKnownToHang() throws {
        let testDir = try TestDirectory()
        let disk = try FreezableDisk(testDir("disk"))
        let server = try Server(disk.path + "/data")
        let write = ConcurrentRequests()
        try disk.whileFrozen {
            #expect(try V3JSONClient(port: server.port).put("/first", "1") == nil)
            try expectSignsOfHang(on: server.port)
            write.start("second", server.port) { try $0.put("/second", "1") }
            #expect(try eventually { try server.client().metric("etcd_server_proposals_pending") == 1 })
        }
        for (_, response) in try write.awaitResponses(within: 30) { #expect(response.isSuccess, "\(response.text)") }
    }

    @Test func frozenLeaderThatTheQuorumNeedsKeepsServingReadsAndKeepAlives() throws {
        let testDir = try TestDirectory()
        let disk = try FreezableDisk(testDir("disk"))
        let cluster = try LocalCluster(["a", "b"], in: testDir, directories: ["a": disk.path + "/data"])
        try cluster.start()
        let leader = try cluster["a"]
        try cluster.moveLeader(to: leader)
        // The flush of this write is the first to meet the frozen disk.
        #expect(try V3JSONClient(port: leader.port).call("lease/grant", ["ID": 1, "TTL": 600]) != nil)
        try disk.whileFrozen {
            sleep(4)
            #expect(try V3JSONClient(port: leader.port, timeoutSeconds: 30).put("/never", "1") == nil)
            try expectSignsOfHang(on: leader.port)
            for client in cluster.members.map({ V3JSONClient(port: $0.port) }) {
                #expect(try client.call("kv/range", ["key": "AA=="]) != nil && renews(1, through: client))
            }
        }
    }

    @Test func soleMemberServesReadsAndKeepAlivesWhileFrozen() throws {
        let testDir = try TestDirectory()
        let disk = try FreezableDisk(testDir("disk"))
        let server = try Server(disk.path + "/data")
        for number in 0..<20 { _ = try V3JSONClient(port: server.port).put("/stored/\(number)", "1") }
        // No key is in memory after a restart.
        try server.stop()
        try server.restart()
        let client = V3JSONClient(port: server.port, timeoutSeconds: 30)
        #expect(try client.call("lease/grant", ["ID": 1, "TTL": 600]) != nil)
        try disk.whileFrozen {
            #expect(try client.put("/never", "1") == nil)
            try expectSignsOfHang(on: server.port)
            // These start further read threads, which cannot open the file.
            let burst = ConcurrentRequests()
            for number in 0..<32 {
                burst.start("list \(number)", server.port) {
                    try $0.request("POST", "/v3/kv/range", json: #"{"key":"AA==","range_end":"AA=="}"#)
                }
            }
            for (name, response) in try burst.awaitResponses(within: 40) { #expect(response.status == 200, "\(name)") }
            for number in 0..<20 {
                #expect(try client.call("kv/range", ["key": V3JSONClient.base64("/stored/\(number)")])?["kvs"] != nil)
                #expect(try client.range("/").states.count == 20 && renews(1, through: client))
            }
            // So many in a row are read on the connection loop.
            for number in 0..<200 {
                let key = V3JSONClient.base64("/stored/\(number % 20)")
                #expect(try client.call("kv/range", ["key": key])?["kvs"] != nil)
            }
        }
        #expect(try eventually(within: 30) { try status("/health", of: server.port) == 200 })
        #expect(try client.put("/after", "1") != nil)
    }

    @Test(arguments: [true, false])
    func memberAnswersAheadOfItsLogAndFlushesOnlyBehindIt(leads: Bool) throws {
        let testDir = try TestDirectory()
        let disk = try FreezableDisk(testDir("disk"))
        // A leader keeps its role for two of these, and may need one to stop.
        let cluster = try LocalCluster(names, in: testDir, flags: ["--election-timeout", "10000"])
        let slow = try cluster["a"]
        slow.flags += ["--wal-dir", disk.path + "/wal"]
        try cluster.start()
        try cluster.moveLeader(to: leads ? slow : cluster["b"])
        let client = V3JSONClient(port: slow.port)
        func flushedKeys(of member: LocalCluster.Member) throws -> Int? {
            let count = try Program.sqlite3(member.directory + "/member/tree.db", "select count(*) from v3_keys")
            return Int(count.text.filter(\.isNumber))
        }
        _ = try client.put("/0", "1")
        #expect(try eventually { try flushedKeys(of: slow) == 1 })
        try disk.whileFrozen { () throws in
            for count in 2...5 {
                #expect(try client.put("/\(count)", "1") != nil && client.range("/").states.count == count)
                #expect(try eventually { try flushedKeys(of: cluster["c"]) == count })
            }
            #expect(try flushedKeys(of: slow) == 1)
            slow.child?.send(SIGKILL)
        }
        slow.kill()
        try slow.start()
        let read = try V3JSONClient(port: slow.port).call(
            "kv/range", ["key": V3JSONClient.base64("/5"), "serializable": true])
        #expect(read?["kvs"] != nil)
        try cluster.stopAndExpectNoViolations()
    }

    @Test func slowDisksEverywhereTurnNobodyAwayAndStillElect() throws {
        try Program.skipUnlessInstalled("strace")
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(names, in: testDir)
        try cluster.start()
        let leader = try cluster.leader()
        // The syncs take longer than those of a disk that hangs alone may.
        let delay = [
            "-f", "-o", "/dev/null", "-e", "trace=fsync,fdatasync", "-e", "inject=fsync,fdatasync:delay_enter=2800000",
        ]
        let tracers = try cluster.members.map { member in
            try Child("strace", delay + ["-p", "\(member.child?.pid ?? 0)"], output: testDir(member.name + ".strace"))
        }
        #expect(eventually { tracers.allSatisfy { $0.text.contains("attached") } })
        for member in cluster.members { #expect(try member.client().put("/key", "1").isSuccess) }
        #expect(leader.isLeader)
        for member in cluster.members {
            #expect(!member.log.contains("does not answer") && !member.log.contains("lags far"))
        }
        leader.kill()
        #expect(eventually(within: 90) { cluster.followers(of: leader).contains(where: \.isLeader) })
        for tracer in tracers { tracer.kill() }
    }
}
