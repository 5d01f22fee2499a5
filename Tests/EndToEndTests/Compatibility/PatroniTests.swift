import Foundation
import TestCertificates
import TestSupport
import Testing

/// Patroni and PostgreSQL on the v2 API of a three-member cluster that requires client certificates and a user.
@Suite(
    "Patroni", .blocking,
    .enabled(
        if: PatroniNode.isAvailable && Program.isInstalled("curl"), "needs patroni, python3-etcd, postgresql and curl"))
struct PatroniTests {
    private let testDir: TestDirectory
    private let authority: TestAuthority
    private let members: [EncryptedMember]

    init() throws {
        testDir = try TestDirectory()
        authority = try TestAuthority()
        members = try ["a", "b", "c"].map { [testDir] in try EncryptedMember($0, in: testDir) }
        for member in members {
            try member.trust(authority)
            try member.certify(by: authority)
            member.initialCluster = members.map { "\($0.name)=\($0.peerURL)" }.joined(separator: ",")
            member.flags = member.tlsFlags() + member.tlsFlags("peer-")
        }
    }

    /// Creates root and the user `patroni` with access to `/service/*`, gives guests no permissions, and enables auth.
    private func enableAuth() throws {
        for (path, json) in [
            ("users/root", #"{"user":"root","password":"r"}"#),
            (
                "roles/service",
                #"{"role":"service","permissions":{"kv":{"read":["/service/*"],"write":["/service/*"]}}}"#
            ),
            ("users/patroni", #"{"user":"patroni","password":"p","roles":["service"]}"#),
            ("roles/guest", #"{"role":"guest"}"#),
            ("enable", ""),
        ] {
            let status = try members[0].curl(
                "/v2/auth/" + path, ["-XPUT", "-d", json, "-o", "/dev/null", "-w", "%{http_code}"]
            )
            .text
            #expect(status == "200" || status == "201", "\(path): \(status)")
        }
    }

    private func node(_ path: String, from member: EncryptedMember? = nil) throws -> KeysResponseBody.Node? {
        let text = try (member ?? members[0]).curl("/v2/keys/service/demo/" + path, ["-u", "root:r"]).text
        return try? JSONDecoder().decode(KeysResponseBody.self, from: Data(text.utf8)).node
    }

    private func awaitLeader(_ name: String, from member: EncryptedMember? = nil, _ nodes: [PatroniNode]) throws {
        guard
            try eventually(
                within: 90, pause: PatroniNode.pollSeconds, { try node("leader", from: member)?.value == name })
        else {
            throw Failure(
                "\(name) did not become leader:\n"
                    + nodes.map { "\($0.name): \($0.log.suffix(3000))" }.joined(separator: "\n"))
        }
    }

    @Test(
        "Patroni elects and keeps a leader through a member failure, switches over on request, and fails over when the leader dies"
    )
    func patroniElectsRenewsAndFailsOverOnV2() throws {
        for member in members { try member.spawn() }
        for member in members { try member.awaitReady() }
        try enableAuth()
        try authority.issue("somebody").write(to: members[0].certificates, as: "patroni")
        let files = ["ca.pem", "patroni.pem", "patroni-key.pem"].map { "\(members[0].certificates)/\($0)" }
        let hosts = members.map { "\"127.0.0.1:\($0.port)\"" }.joined(separator: ", ")
        let etcd = """
            {hosts: [\(hosts)], protocol: https, cacert: "{files}/ca.pem", cert: "{files}/patroni.pem", key: "{files}/patroni-key.pem",
                   username: patroni, password: p}
            """
        let one = try PatroniNode("one", in: testDir, etcd: etcd, files: files)
        let two = try PatroniNode("two", in: testDir, etcd: etcd, files: files)
        let nodes = [one, two]
        try one.start()
        try awaitLeader("one", nodes)
        try two.start()
        #expect(
            try eventually(within: 90, pause: PatroniNode.pollSeconds) {
                try node("members/two")?.value?.contains(#""state":"running""#) ?? false
            },
            "\(two.log.suffix(3000))")

        // The leader keeps the same key and refreshes its TTL repeatedly.
        let first = try #require(try node("leader"))
        #expect(
            try eventually(within: 30, pause: PatroniNode.pollSeconds) {
                try node("leader")?.modifiedIndex ?? 0 > first.modifiedIndex ?? 0
            })
        #expect(try node("leader")?.createdIndex == first.createdIndex)
        #expect(try (1...20).contains(node("leader")?.ttl ?? 0))
        // A client with a valid certificate but no password cannot delete the key.
        #expect(try members[1].curl("/v2/keys/service/demo/leader", ["-XDELETE"]).text.contains("\"errorCode\":110"))

        // Kill a member, which may be the Raft leader. Neither database must notice.
        members[0].child?.kill()
        let before = try #require(try node("leader", from: members[1]))
        #expect(
            try eventually(within: 40, pause: PatroniNode.pollSeconds) {
                try node("leader", from: members[1])?.modifiedIndex ?? 0 > before.modifiedIndex ?? 0
            },
            "\(one.log.suffix(3000))")
        #expect(try node("leader", from: members[1])?.createdIndex == first.createdIndex)
        try members[0].start()

        // Switch over on request.
        #expect(
            try eventually(within: 30, pause: PatroniNode.pollSeconds) {
                try one.query("select count(*) from pg_stat_replication where state = 'streaming'") == "1"
            })
        let switchover = try one.patronictl("switchover", "--master", "one", "--candidate", "two", "--force", "demo")
        #expect(switchover.text.contains("Successfully switched over to \"two\""), "\(switchover.text)")
        try awaitLeader("two", nodes)
        #expect(
            try eventually(within: 60, pause: PatroniNode.pollSeconds) {
                try two.query("create table if not exists t (x int); select pg_is_in_recovery()").hasSuffix("f")
            })
        #expect(
            try eventually(within: 60, pause: PatroniNode.pollSeconds) {
                try two.query("select count(*) from pg_stat_replication where state = 'streaming'") == "1"
            }, "\(one.log.suffix(3000))")

        // Kill the Patroni leader and its database. A new leader key is created only after the old one expires.
        let last = try #require(try node("leader"))
        two.kill()
        try awaitLeader("one", nodes)
        #expect(try node("leader")?.createdIndex ?? 0 > last.modifiedIndex ?? 0)
        #expect(
            try eventually(within: 60, pause: PatroniNode.pollSeconds) {
                try one.query("select pg_is_in_recovery()") == "f"
            },
            "\(one.log.suffix(3000))")
    }
}

/// Patroni and PostgreSQL on the v3 API, with the user and the flag of docs/patroni.md.
@Suite("Patroni, etcd3", .blocking, .enabled(if: PatroniNode.isAvailable, "needs patroni, python3-etcd and postgresql"))
struct PatroniV3Tests {
    @Test(
        "Patroni keeps its leader when the Raft leader is killed, switches over on request, and fails over when its own leader dies"
    )
    func patroniElectsRenewsAndFailsOverOnV3() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir, flags: ["--legacy-auth", "--bcrypt-cost=4"])
        try cluster.start()
        @discardableResult func ctl(_ line: String) throws -> String {
            let endpoints = cluster.members.filter(\.isRunning).map { "127.0.0.1:\($0.port)" }.joined(separator: ",")
            let options = ["--endpoints", endpoints, "--dial-timeout=30s", "--command-timeout=30s"]
            let run = try Run(
                Program.client, options + line.components(separatedBy: " "), environment: ["ETCDCTL_API": "3"])
            guard run.succeeded else { throw Failure("\(line): \(run.text)") }
            return run.text
        }
        for line in [
            "user add root:r", "user grant-role root root", "role add patroni",
            "role grant-permission patroni readwrite /service/ --prefix", "user add patroni:p",
            "user grant-role patroni patroni", "auth enable",
        ] { try ctl(line) }
        let hosts = cluster.ports.map { "\"127.0.0.1:\($0)\"" }.joined(separator: ", ")
        let etcd = "{hosts: [\(hosts)], username: patroni, password: p}"
        let one = try PatroniNode("one", in: testDir, api: "etcd3", etcd: etcd)
        let two = try PatroniNode("two", in: testDir, api: "etcd3", etcd: etcd)
        func keyState(_ name: String) throws -> (value: String, created: Substring, lease: Int64)? {
            let text = try ctl("--user root:r get /service/demo/\(name) -w fields")
            guard let value = text.firstMatch(of: /"Value" : "(.*)"/),
                let created = text.firstMatch(of: /"CreateRevision" : (\d+)/),
                let lease = text.firstMatch(of: /"Lease" : (\d+)/).flatMap({ Int64($0.1) })
            else { return nil }
            return (String(value.1).replacing("\\", with: ""), created.1, lease)
        }
        func awaitLeader(_ name: String) throws {
            guard try eventually(within: 90, pause: PatroniNode.pollSeconds, { try keyState("leader")?.value == name })
            else {
                throw Failure("\(name) did not become leader: \(one.log.suffix(3000))\n\(two.log.suffix(3000))")
            }
        }
        try one.start()
        try awaitLeader("one")
        try two.start()
        #expect(
            try eventually(within: 90, pause: PatroniNode.pollSeconds) {
                try keyState("members/two")?.value.contains(#""state":"running""#) ?? false
            },
            "\(two.log.suffix(3000))")
        let first = try #require(try keyState("leader"))

        // The lease is kept alive through the remaining members.
        let leader = try cluster.leader()
        leader.kill()
        _ = try cluster.leader()
        // The new leader has restarted the TTL of 20 s. After this time, only a renewal leaves 17 s of it.
        let end = monotonicSeconds + Double(Soak.count(7, soak: 25))
        let isRenewed = try eventually(within: 60, pause: PatroniNode.pollSeconds) {
            guard monotonicSeconds > end else { return false }
            let text = try ctl("--user root:r lease timetolive \(String(first.lease, radix: 16))")
            return text.firstMatch(of: /remaining\((\d+)s\)/).flatMap { Int($0.1) } ?? 0 >= 17
        }
        #expect(isRenewed, "\(one.log.suffix(3000))")
        #expect(try keyState("leader")?.created == first.created, "\(one.log.suffix(3000))")
        try leader.spawn()
        try leader.awaitReady()

        #expect(
            try eventually(within: 60, pause: PatroniNode.pollSeconds) {
                try one.query("select count(*) from pg_stat_replication where state = 'streaming'") == "1"
            })
        let switchover = try one.patronictl("switchover", "--master", "one", "--candidate", "two", "--force", "demo")
        #expect(switchover.text.contains("Successfully switched over to \"two\""), "\(switchover.text)")
        try awaitLeader("two")
        #expect(
            try eventually(within: 60, pause: PatroniNode.pollSeconds) {
                try two.query("select count(*) from pg_stat_replication where state = 'streaming'") == "1"
            }, "\(one.log.suffix(3000))")

        two.kill()
        try awaitLeader("one")
        #expect(
            try eventually(within: 60, pause: PatroniNode.pollSeconds) {
                try one.query("select pg_is_in_recovery()") == "f"
            },
            "\(one.log.suffix(3000))")
    }
}

@Suite(
    "Patroni, frozen leader", .blocking,
    .enabled(if: PatroniNode.isAvailable, "needs patroni, python3-etcd and postgresql"))
struct PatroniFrozenLeaderTests {
    @Test(arguments: ["etcd", "etcd3"])
    func replicaThatUsesTheFrozenLeaderIsPromoted(api: String) throws {
        let testDir = try TestDirectory()
        let names = ["a", "b", "c"]
        let disks = Dictionary(uniqueKeysWithValues: try names.map { ($0, try FreezableDisk(testDir("disk-" + $0))) })
        let cluster = try LocalCluster(names, in: testDir, directories: disks.mapValues { $0.path + "/data" })
        try cluster.start()
        let etcd = "{hosts: \(cluster.ports.map { "127.0.0.1:\($0)" })}"
        let primary = try PatroniNode("one", in: testDir, api: api, etcd: etcd)
        let replica = try PatroniNode("two", in: testDir, api: api, etcd: etcd)
        try primary.start()
        try #require(
            try eventually(within: 90, pause: PatroniNode.pollSeconds) {
                try primary.query("select pg_is_in_recovery()") == "f"
            },
            "\(primary.log)")
        try replica.start()
        try #require(
            eventually(within: 90) { replica.log.contains("a secondary, and following a leader") }, "\(replica.log)")

        let port = replica.log.matches(of: /Selected new etcd server \S+:(\d+)/).last.flatMap { UInt16($0.1) }
        let used = try #require(cluster.members.first { $0.port == port }, "\(replica.log)")
        try cluster.moveLeader(to: used)
        let disk = try #require(disks[used.name])
        try disk.whileFrozen {
            primary.kill()
            let isPromoted = try eventually(within: 120, pause: PatroniNode.pollSeconds) {
                try replica.query("select pg_is_in_recovery()") == "f"
            }
            #expect(isPromoted, "\(replica.log.suffix(3000))")
            // It must also keep its lock once the member is out of service.
            try used.awaitLog("does not answer")
            func renewals() -> Int { replica.log.ranges(of: "the leader with the lock").count }
            let before = renewals()
            #expect(eventually(within: 60) { renewals() > before + 3 }, "\(replica.log.suffix(3000))")
            #expect(!replica.log.contains("demoted self"), "\(replica.log.suffix(3000))")
        }
    }
}
