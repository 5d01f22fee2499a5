import Foundation
import TestCertificates
import Testing

@Suite("Scripts, paths and settings that were made for etcd", .blocking)
struct DeploymentTests {
    @Test func startedAndRestoredMembersHaveAMarkerThatIsNoBackup() throws {
        let testDir = try TestDirectory()
        let marker = testDir("data/member/snap/db")
        let server = try Server(testDir("data"))
        try Files.copy(marker, to: testDir("copy.db"))
        for command in [["snapshot", "status"], ["restore", "--skip-hash-check", "--data-dir", testDir("new")]] {
            let run = try Run(Program.offlineTool, command + [testDir("copy.db")])
            #expect(!run.succeeded && run.text.contains("is not a backup"), "\(run.text)")
        }
        #expect(try Program.etcliteutl("snapshot", "restore", marker, "--data-dir", testDir("new")).succeeded)
        #expect(Files.exists(testDir("new/member/snap/db")))
        try server.stop()
        Files.remove(marker)
        try server.restart()
        #expect(eventually { Files.exists(marker) })
    }

    @Test(.enabled(if: Program.isInstalled("etcd"), "needs etcd"))
    func etcdDoesNotStartOnOurDirectory() throws {
        let testDir = try TestDirectory()
        let member = try ManualMember("a", in: testDir)
        try member.spawn([member])
        try member.awaitReady()
        member.kill()
        try member.spawn(bootstrapFlags: ["--initial-cluster", "a=" + member.peerURL], program: "etcd")
        #expect(try member.awaitTermination() != .exit(0) && member.log.contains("member/snap/db"))
        try member.spawn([member])
        try member.awaitReady()
    }

    @Test func emptyDirectoriesOfEtcdAreNoObstacle() throws {
        let testDir = try TestDirectory()
        for name in ["snap", "wal"] {
            try FileManager.default.createDirectory(
                atPath: testDir("data/member/" + name), withIntermediateDirectories: true)
        }
        let importing = try Server(spawning: testDir("data"), flags: ["--import-etcd"])
        #expect(importing.child.wait(seconds: Server.startSeconds) == .exit(1))
        #expect(importing.log.contains("found nothing to import"), "\(importing.log)")
        try Server(testDir("data")).stop()
    }

    @Test(
        arguments: [#"caf\351"#, String(repeating: String(repeating: "x", count: 99) + "/", count: 6)], [false, true])
    func unusablePathIsRejectedBeforeAnythingIsCreated(name: String, isVariable: Bool) throws {
        let testDir = try TestDirectory()
        let member = try ManualMember("a", in: testDir)
        let path = #""$(printf "$1")""#
        let script =
            "cd \(testDir.path); "
            + (isVariable ? "export ETCD_DATA_DIR=\(path); exec $0" : "exec $0 --data-dir \(path)")
            + " --listen-peer-urls \(member.peerURL) --listen-client-urls \(member.clientURL) --advertise-client-urls \(member.clientURL)"
        let run = try Run("sh", ["-c", script, Program.server, name], seconds: 20)
        #expect(
            run.termination == .exit(1) && run.text.contains(name.hasPrefix("x") ? "too long" : "not valid UTF-8"),
            "\(run.text)")
        #expect(Files.names(testDir.path).isEmpty)
    }

    @Test(.enabled(if: (try? Run("unshare", ["-m", "true"]))?.succeeded == true, "needs a mount namespace"))
    func memberStartsWithoutProc() throws {
        let testDir = try TestDirectory()
        let member = try ManualMember("a", in: testDir)
        let script =
            "#!/bin/sh\nexec unshare -m sh -c 'mount -t tmpfs none /proc && exec \"$@\"' sh \(Program.server) \"$@\"\n"
        try Files.write(Array(script.utf8), to: testDir("start"))
        chmod(testDir("start"), 0o700)
        try member.spawn(bootstrapFlags: ["--initial-cluster", "a=" + member.peerURL], program: testDir("start"))
        try member.awaitReady()
        #expect(try member.client().put("/k", "v").isSuccess)
    }

    @Test func digitsOfASocketNameAreNoPort() throws {
        let testDir = try TestDirectory()
        let client = "unix://localhost:2379012345"
        let peer = "unix://localhost:2380012345"
        let flags = [
            "--listen-client-urls", client, "--advertise-client-urls", client, "--listen-peer-urls", peer,
            "--initial-advertise-peer-urls", peer, "--initial-cluster", "default=" + peer,
        ]
        let child = try Child("env", ["-C", testDir.path, Program.server] + flags, output: testDir("log"))
        _ = eventually { child.text.contains("ready to serve") || child.termination != nil }
        let put = try Run("env", ["-C", testDir.path, Program.client, "--endpoints", client, "put", "k", "v"])
        #expect(put.succeeded, "\(put.text) \(child.text)")
    }

    @Test(arguments: [
        ("io-threads: 65", "between 1 and 64"), ("history-retention: 1w", "such as 90m or 7d"),
        ("history-max-bytes: 10X", "such as 512MiB"), ("auto-heal: maybe", "true or false"),
    ])
    func ownSettingsInAConfigFileAreReadAsFlags(line: String, advice: String) throws {
        let testDir = try TestDirectory()
        try Files.write(Array(line.utf8), to: testDir("config.yml"))
        let run = try Run(Program.server, ["--config-file", testDir("config.yml")])
        #expect(!run.succeeded && run.text.contains(advice), "\(run.text)")
    }

    @Test func clusterIsRebuiltMemberByMember() throws {
        let testDir = try TestDirectory()
        let members = try ["a", "b", "c"].map { try ManualMember($0, in: testDir) }
        for member in members { try member.spawn(members, token: "old") }
        for member in members { try member.awaitReady() }
        for member in members {
            member.kill()
            member.deleteData()
            try member.spawn(members, token: "new")
            if member === members[0] { try member.awaitLog("belongs to cluster") }
        }
        for member in members { try member.awaitReady() }
    }

    @Test func certificateIsNamedInTheHistoryAndServesABackup() throws {
        let testDir = try TestDirectory()
        let authority = try TestAuthority()
        let member = try EncryptedMember("a", in: testDir)
        try member.trust(authority)
        try member.certify(by: authority)
        try authority.issue("root@example").write(to: member.certificates, as: "client")
        member.flags = member.tlsFlags() + member.tlsFlags("peer-")
        try member.start()
        let variables = ["ETCDCTL_CACERT": "/ca.pem", "ETCDCTL_CERT": "/client.pem", "ETCDCTL_KEY": "/client-key.pem"]
            .mapValues { member.certificates + $0 }
        func ctl(_ words: String...) throws -> Run {
            try Run(Program.client, ["--endpoints", member.url] + words, environment: variables)
        }
        #expect(
            try ctl("put", "k", "v").succeeded
                && member.curl("/v2/keys/old", ["-XPUT", "-dvalue=v"], as: "client").succeeded)
        for history in [try ctl("history", "k").text, try ctl("history", "--v2", "/old").text] {
            #expect(history.contains(",CN=root%40example"), "\(history)")
        }
        let backup = try Program.etcliteutl(
            "backup", "--endpoints", member.url, testDir("saved.db"), environment: variables)
        #expect(backup.succeeded, "\(backup.text)")
    }
}
