import Foundation
import Testing

@Suite(
    "Patroni, automatic restore", .blocking,
    .enabled(
        if: PatroniNode.isAvailable && Program.isInstalled("rclone"),
        "needs patroni, python3-etcd, postgresql and rclone"))
struct PatroniRestoreTests {
    @Test func switchoverThatTheArchiveLacksPromotesNoFormerPrimary() throws {
        let testDir = try TestDirectory()
        let remote = ":local:" + testDir("bucket")
        try #require(try Program.etcliteutl("mark-new", "--archive-remote", remote).succeeded)
        let server = try Server(
            testDir("data"),
            flags: ["--auto-join", "--archive-remote", remote, "--initial-restore", remote, "--archive-interval", "1s"])
        let etcd = "{hosts: [\"127.0.0.1:\(server.port)\"]}"
        let one = try PatroniNode("one", in: testDir, api: "etcd3", etcd: etcd)
        let two = try PatroniNode("two", in: testDir, api: "etcd3", etcd: etcd)
        func require(_ node: PatroniNode, _ sql: String, gives expected: String) throws {
            let isMet = try eventually(within: 90, pause: PatroniNode.pollSeconds) { try node.query(sql) == expected }
            try #require(isMet, "\(sql): \(one.log.suffix(3000))\n\(two.log.suffix(3000))")
        }
        let streaming = "select count(*) from pg_stat_replication where state = 'streaming'"
        try one.start()
        try require(one, "select pg_is_in_recovery()", gives: "f")
        try two.start()
        try require(one, streaming, gives: "1")
        try server.client().awaitArchived("remote")
        let archived = Set(Files.names(testDir("bucket")))

        try #require(
            try eventually(within: 60, pause: PatroniNode.pollSeconds) {
                try one.patronictl("switchover", "--master", "one", "--candidate", "two", "--force", "demo").text
                    .contains("Successfully")
            })
        try require(two, streaming, gives: "1")
        // A write that only the real primary has. The replica reads nothing more from it.
        _ = try two.query("alter role replicator nologin; select pg_terminate_backend(pid) from pg_stat_replication")
        _ = try two.query("create table acknowledged (x int)")

        server.kill()
        try #require(eventually { (try? Run("pgrep", ["-f", testDir("data") + "/"]).succeeded) == false })
        for name in Files.names(testDir("bucket")) where !archived.contains(name) {
            Files.remove(testDir("bucket") + "/" + name)
        }
        Files.remove(server.directory)
        try require(two, "select pg_is_in_recovery()", gives: "t")
        let promotions = one.log.ranges(of: "promoted self").count
        try server.restart()
        #expect(server.log.contains("with a TTL of up to 60 s"), "\(server.log)")
        try require(two, "select pg_is_in_recovery() or to_regclass('acknowledged') is null", gives: "f")
        #expect(one.log.ranges(of: "promoted self").count == promotions, "\(one.log.suffix(3000))")
    }
}
