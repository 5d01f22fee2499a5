import Foundation
import Testing

/// The rules of authorization that an older etcd lacks, and `--legacy-auth`.
@Suite("Stricter rules than etcd's", .blocking)
struct StricterRulesTests {
    private let testDir: TestDirectory
    private let member: ManualMember
    private let flags: [String]

    init() throws {
        testDir = try TestDirectory()
        member = try ManualMember("etcd", in: testDir)
        flags = ["--bcrypt-cost", "4", "--initial-cluster", "etcd=\(member.peerURL)"]
    }

    private func ctl(_ line: String) throws -> Run {
        let options = ["--endpoints", member.clientURL, "--dial-timeout=20s", "--command-timeout=20s"]
        return try Run(Program.client, options + line.components(separatedBy: " "), environment: ["ETCDCTL_API": "3"])
    }

    private func enableAuth() throws {
        for line in [
            "user add root:r", "user grant-role root root", "user add app:p", "role add app",
            "role grant-permission app readwrite /service/ --prefix", "user grant-role app app", "auth enable",
        ] {
            let run = try ctl(line)
            try #require(run.succeeded, "\(line): \(run.text)")
        }
    }

    private func dryRun() throws -> String {
        let run = try Run(Program.server, ["--data-dir", member.directory, "--import-etcd-dry-run"])
        try #require(run.succeeded, "\(run.text)")
        return run.text
    }

    @Test(arguments: [false, true])
    func legacyAuthAdmitsOlderClientsButOpensNoKeys(isLegacy: Bool) throws {
        try member.spawn(bootstrapFlags: flags + ["--legacy-auth=\(isLegacy)"])
        try member.awaitReady()
        try #require(try V3JSONClient(port: member.port).call("lease/grant", ["ID": 7, "TTL": 600]) != nil)
        try #require(try ctl("put /secret s --lease 7").succeeded)
        try enableAuth()
        func hints() -> Int { member.log.ranges(of: "start every member with --legacy-auth (").count }
        #expect(try !ctl("get /secret").succeeded && hints() == 0, "the flag would not allow that")

        for line in [
            "member list", "endpoint status", "alarm list", "lease keep-alive --once 7", "--user app:p lease list",
            "--user app:p compaction 1",
        ] {
            let run = try ctl(line)
            #expect(run.succeeded == isLegacy, "\(line): \(run.text)")
        }
        #expect(try member.client().request("GET", "/v2/members").isSuccess == isLegacy)
        #expect(eventually(within: 30) { hints() == (isLegacy ? 0 : 1) })

        for line in ["get /secret", "lease revoke 7", "lease timetolive 7 --keys", "defrag", "user list"] {
            #expect(try !ctl(line).succeeded, "\(line)")
            #expect(try !ctl("--user app:p " + line).succeeded, "\(line)")
        }
        #expect(try !ctl("compaction 2").succeeded)
        #expect(try member.client().put("/key", "1").status == 401)
        let alarm = ["action": "ACTIVATE", "alarm": "NOSPACE"]
        #expect(try V3JSONClient(port: member.port).call("maintenance/alarm", alarm) == nil)
    }

    @Test(
        .enabled(
            if: PatroniNode.isAvailable && Program.isEtcd34("etcd"),
            "needs etcd 3.4, patroni, python3-etcd and postgresql"))
    func importNamesTheRulesAndPatroniStaysPrimaryWithLegacyAuth() throws {
        try member.spawn(bootstrapFlags: flags, program: "etcd")
        try member.awaitReady()
        #expect(try !dryRun().contains("--legacy-auth"))
        try enableAuth()
        // The primary must outlast the downtime, also on a busy host.
        let patroni = try PatroniNode(
            "one", in: testDir, api: "etcd3", etcd: "{hosts: \"127.0.0.1:\(member.port)\", username: app, password: p}",
            timeouts: "ttl: 130, retry_timeout: 60")
        func renewals() -> Int { patroni.log.ranges(of: "the leader with the lock").count }
        try patroni.start()
        try #require(eventually(within: 120) { renewals() > 0 }, "\(patroni.log)")
        let report = try dryRun()

        member.kill()
        try member.spawn(bootstrapFlags: flags + ["--import-etcd", "--legacy-auth"])
        try member.awaitReady()
        for rule in ["member list", "renewing a lease", "cannot compact", "nested transactions", "--legacy-auth"] {
            #expect(report.contains(rule))
            #expect(member.log.contains(rule))
        }
        let before = renewals()
        #expect(eventually(within: 120) { renewals() > before + 3 }, "\(patroni.log.suffix(3000))")
        #expect(!patroni.log.lowercased().contains("demot"), "\(patroni.log.suffix(3000))")
        // A new process asks for the members before it logs in.
        #expect(try patroni.patronictl("list").text.contains("Leader"))
    }
}
