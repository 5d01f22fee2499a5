import Codec
import Foundation
import RaftLog
import StorageFiles
import Testing

/// The cases that need only one program. `tools/release-tests/upgrade` runs two.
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
        #expect(try ctl(server, "upgrade status -w json").hasPrefix(#"{"format":1,"target":1,"members":[{"id":"#))
        for line in ["user add root:a", "user add bob:b", "auth enable"] { _ = try ctl(server, line) }
        #expect(try finalize() == 401)
        #expect(try ctl(server, "--user bob:b upgrade status").contains("permission denied"))
        #expect(try ctl(server, "--user root:a upgrade status").contains("The cluster has format 1."))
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
