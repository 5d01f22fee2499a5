import Codec
import Foundation
import RaftLog
import StorageFiles
import Testing

/// The cases that need only one program. `tools/release test-previous` runs two.
@Suite("Format upgrades", .blocking)
struct FormatUpgradeTests {
    private let testDir: TestDirectory

    init() throws { testDir = try TestDirectory() }

    private func ctl(_ server: Server, _ line: String) throws -> String {
        let flags = ["--endpoints", "127.0.0.1:\(server.port)", "--command-timeout", "60s"]
        return try Run(Program.client, flags + line.components(separatedBy: " "), environment: ["ETCDCTL_API": "3"])
            .text
    }

    private func stoppedServer(appending payload: EntryPayload) throws -> Server {
        let server = try Server(testDir("data"))
        try server.stop()
        let log = try LogStore(server.directory + "/member/log.db")
        try log.write(
            nil, [LogEntry(index: log.tail.position.index.next, term: log.tail.position.term, payload: payload)])
        try log.close()
        return server
    }

    /// Starts the member as it is, and then with a request to heal.
    private func expectRejection(of server: Server, saying text: String) throws {
        let state = URL(fileURLWithPath: server.directory + "/member/tree.db")
        let before = try Data(contentsOf: state)
        for heals in [false, true] {
            if heals { try CorruptionMarker(in: DataDirectory(path: server.directory)).create(reason: "a failed read") }
            try server.respawn()
            try #require(server.child.wait(seconds: 20) == .exit(1), "\(server.log)")
            #expect(server.messages.last?.contains(text) == true && !server.log.contains("healing"), "\(server.log)")
            #expect(try Data(contentsOf: state) == before)
        }
    }

    /// A member as release 1.3 leaves it, in format 1. It is not ready yet.
    private func upgradedServer(environment: [String: String] = [:]) throws -> Server {
        try #require(try GoldenFiles(of: "1.3").run("cp -a imported \(testDir("data"))").succeeded)
        return try Server(spawning: testDir("data"), environment: environment)
    }

    private func format(at port: UInt16) throws -> String {
        try HTTPClient(port: port).request("GET", "/etclite/format").text
    }

    @Test func soleMemberOfANewClusterServesInFormat2AndEveryViewFollowsWithoutARestart() throws {
        let server = try Server(testDir("data"))
        #expect(try format(at: server.peerPort) == "2")
        try Program.skipUnlessInstalled("sqlite3")
        #expect(try Program.sqlite3(server.directory + "/member/tree.db", "select size from v3_keys").succeeded)
        try #require(try V3JSONClient(port: server.port).put("k", "four") != nil)
        for (file, view) in [("tree.db", "v3_keys"), ("log.db", "entries")] {
            let query = "select size from \(view) where key = 'k'"
            #expect(try eventually { try Program.sqlite3(server.directory + "/member/" + file, query).text == "4\n" })
        }
    }

    @Test func newClusterFinalizesItselfOnceAllMembersRun() throws {
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        for name in ["a", "b"] { try cluster[name].spawn() }
        try cluster["a"].awaitReady()
        #expect(try format(at: cluster["a"].listenPeerPort) == "1")
        try cluster["c"].start()
        for member in cluster.members { #expect(try eventually { try format(at: member.listenPeerPort) == "2" }) }
        try cluster.stopAndExpectNoViolations()
    }

    @Test func upgradedMemberFinalizesItselfAndSurvivesAKillWithinItsMigration() throws {
        let server = try upgradedServer(environment: ["ETCLITE_FAILPOINT": "tree.migrated"])
        try #require(server.child.wait(seconds: 60) != nil)
        try server.restart()
        #expect(try format(at: server.peerPort) == "2" && ctl(server, "get /etcd/a") == "/etcd/a\ntwo\n")
        #expect(try !ctl(server, "status").contains("finalize"))
        #expect(try ctl(server, "upgrade finalize --yes").contains("nothing to finalize"))
    }

    @Test func spaceAlarmDelaysTheChangeOfFormatAndOldRowsAreClassifiedInSteps() throws {
        try Program.skipUnlessInstalled("sqlite3")
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        let a = try cluster["a"]
        a.environment["ETCLITE_BACKFILL_BYTES"] = "2000"
        for name in ["a", "b"] { try cluster[name].spawn() }
        try a.awaitReady()
        let client = V3JSONClient(port: a.port)
        // The GLOB of format 1 takes this Latin-1 for text.
        for number in 0..<30 {
            let pair = ["key": Data("k\(number)".utf8), "value": Data([0xa9])].mapValues { $0.base64EncodedString() }
            try #require(try client.call("kv/put", pair) != nil)
        }
        try #require(try a.client().request("PUT", "/v2/keys/k?value=%A9").isSuccess)
        try #require(try client.call("maintenance/alarm", ["action": "ACTIVATE", "alarm": "NOSPACE"]) != nil)
        try cluster["c"].start()
        let finalize = ["--endpoints", "127.0.0.1:\(a.port)", "upgrade", "finalize", "--yes"]
        #expect(try Run(Program.client, finalize).text.contains("NOSPACE alarm is raised"))
        #expect(try format(at: a.listenPeerPort) == "1")
        try #require(try client.call("maintenance/alarm", ["action": "DEACTIVATE", "alarm": "NOSPACE"]) != nil)
        let query =
            "select count(*) from (select value from v3_keys union all select value from v2_keys) where value = 'X''A9'''"
        for member in cluster.members {
            #expect(try eventually { try Program.sqlite3(member.directory + "/member/tree.db", query).text == "31\n" })
        }
        #expect(eventually { Files.exists(a.directory + "/member/backfilled") })
        // As in a member that has joined a cluster of 1.4 after its import, or a copy from the middle of a backfill.
        let b = try cluster["b"]
        try b.stop()
        for table in ["revisions", "nodes"] {
            try ExternalEdit.run("UPDATE \(table) SET literals = NULL", on: b.directory + "/member/tree.db")
        }
        try b.start()
        #expect(try eventually { try Program.sqlite3(b.directory + "/member/tree.db", query).text == "31\n" })
        try cluster.stopAndExpectNoViolations()
    }

    @Test func operatorsTableThatTheMigrationNeedsStopsTheMemberWhileItCanStillGoBack() throws {
        try #require(try GoldenFiles(of: "1.3").run("cp -a imported \(testDir("data"))").succeeded)
        try ExternalEdit.run("CREATE TABLE Readers(name)", on: testDir("data/member/tree.db"))
        let server = try Server(spawning: testDir("data"))
        #expect(
            server.child.wait(seconds: 60) == .exit(1) && server.log.contains("has the table Readers"), "\(server.log)")
    }

    @Test func statusListsEveryMemberAndFinalizeNeedsSupportAndRoot() throws {
        let server = try Server(testDir("data"), flags: ["--bcrypt-cost", "4"])
        func finalize() throws -> Int {
            try server.client().request("POST", "/etclite/upgrade", json: #"{"format":99}"#).status
        }
        #expect(try finalize() == 400)
        #expect(try ctl(server, "upgrade finalize").contains("nothing to finalize"))
        #expect(try ctl(server, "upgrade rollback").contains("unknown command"))
        _ = try ctl(server, "member add absent --learner --peer-urls http://127.0.0.1:1")
        #expect(try ctl(server, "upgrade status").contains("not connected"))
        #expect(try ctl(server, "upgrade status -w json").hasPrefix(#"{"format":2,"target":2,"members":[{"id":"#))
        for line in ["user add root:a", "user add bob:b", "auth enable"] { _ = try ctl(server, line) }
        #expect(try finalize() == 401)
        #expect(try ctl(server, "--user bob:b upgrade status").contains("permission denied"))
        #expect(try ctl(server, "--user root:a upgrade status").contains("The cluster has format 2."))
    }

    @Test func newerEtcdClusterVersionDoesNotBlockRollback() throws {
        let server = try stoppedServer(appending: MembershipCodec.encode(.clusterVersion("9.0.0"), time: 0, request: 0))
        try server.restart()
        #expect(try server.client().put("/a", "b").isSuccess)
        #expect(try !server.client().request("GET", "/version").text.contains("9.0"))
    }

    @Test func newerFormatInTheLogStopsTheMemberWithoutHealing() throws {
        let server = try stoppedServer(appending: MembershipCodec.encode(.format(99), time: 0, request: 0))
        try expectRejection(of: server, saying: "raises the cluster to format 99")
    }

    @Test func newerStateDatabaseStopsTheMemberWithoutHealing() throws {
        let server = try stoppedServer(appending: EntryPayload(kind: .empty))
        try ExternalEdit.run(
            "INSERT INTO schema_migrations VALUES (99, 'future', '')", on: server.directory + "/member/tree.db")
        try expectRejection(of: server, saying: "number 99")
    }
}
