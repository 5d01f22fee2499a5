import Foundation
import Testing

@Suite("What a member exposes to clients and to other users of its host", .blocking)
struct ExposureTests {
    @Test(arguments: [true, false])
    func archiveCommandIsNeitherServedNorLogged(isFlag: Bool) throws {
        let testDir = try TestDirectory()
        let command = "PASSWORD=s3cret true %p %f"
        let server = try Server(
            testDir("data"), flags: isFlag ? ["--archive-command", command] : [],
            environment: isFlag ? [:] : ["ETCD_ARCHIVE_COMMAND": command])
        let pages = try ["/debug/vars", "/metrics"].map { try server.client().request("GET", $0).text }
        #expect(pages[0].contains("cmdline") && (isFlag || server.log.contains("ETCD_ARCHIVE_COMMAND")))
        #expect((pages + [server.log]).count { $0.contains("s3cret") } == 0)
    }

    @Test(arguments: [true, false])
    func filesAreReadableOnlyByTheirOwner(hasWALDirectory: Bool) throws {
        let testDir = try TestDirectory()
        let flags = ["--archive-dir", testDir("archive"), "--log-outputs", "stderr," + testDir("log")]
        let server = try Server(testDir("data"), flags: flags + (hasWALDirectory ? ["--wal-dir", testDir("wal")] : []))
        try #require(try server.client().put("/k", "secret").isSuccess)
        try server.stop()
        let lines = try Run("find", [testDir.path, "-type", "f", "-printf", "%m %P\n"]).text.split(separator: "\n")
        #expect(lines.contains("600 data/member/tree.db"))
        #expect(lines.filter { !$0.hasPrefix("600 ") } == [])
    }

    @Test func eachDownloadOfTheStateIsLogged() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        try #require(try server.client().request("GET", "/etclite/backup").isSuccess)
        try #require(try server.client().request("POST", "/v3/maintenance/snapshot", json: "").isSuccess)
        for route in ["/etclite/backup", "Maintenance.Snapshot"] {
            #expect(
                eventually(within: 10) {
                    server.messages.contains { $0.contains("to \"127.0.0.1:") && $0.contains(route) }
                })
        }
    }

    @Test func numberWithManyDigitsDoesNotEndTheMember() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let json = #"{"depth":0.\#(String(repeating: "0", count: 130))1e148}"#
        for path in ["v3/usage", "traffic"] {
            #expect(try server.client().request("POST", "/etclite/inspect/" + path, json: json).status == 400)
        }
    }
}
