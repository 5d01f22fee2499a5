import Foundation
import Testing

@Suite("A corrupt log", .blocking)
struct LogRepairTests {
    private let testDir: TestDirectory

    init() throws { testDir = try TestDirectory() }

    private func write(_ count: Int, to server: Server) throws {
        let client = server.client()
        for number in 0..<count {
            try #require(
                try client.put("/\(number)", "value \(number) " + String(repeating: "v", count: 200)).isSuccess)
        }
    }

    /// Zeroes the page that has the entry of a key.
    private func destroyEntry(_ number: Int) throws {
        let path = testDir("data/member/log.db")
        let offset = try #require(Data(Files.read(path)).range(of: Data("value \(number) ".utf8))).lowerBound
        try Files.overwrite(path, at: offset / 1024 * 1024, [UInt8](repeating: 0, count: 1024))
    }

    @Test func compactionDiscardsACorruptEntry() throws {
        let server = try Server(testDir("data"))
        // Start-up reads the last 512 entries.
        try write(600, to: server)
        try server.stop()
        try destroyEntry(45)
        try server.respawn(moreFlags: ["--snapshot-count=10", "--snapshot-catchup-entries=5"])
        _ = eventually {
            let wasRepaired = server.log.contains("rewrote it")
            return (try? server.client().put("/0", "later"))?.isSuccess == true && wasRepaired
                || server.child.termination != nil
        }
        try #require(server.log.contains("restarting to heal") && server.child.termination == nil, "\(server.log)")
        #expect(try server.files().files.count == 600)
    }

    static let failpoints = ["log-repair.before-rename", "log-repair.after-rename"]

    @Test(arguments: failpoints, [false, true])
    func repairAtStartSurvivesAKill(failpoint: String, hasWALDirectory: Bool) throws {
        let server = try Server(testDir("data"), flags: hasWALDirectory ? ["--wal-dir", testDir("wal")] : [])
        try write(40, to: server)
        try server.stop()
        func promises() throws -> String {
            try Program.sqlite3(testDir("data/member/log.db"), "select term, vote, member_id from hard_state, identity")
                .text
        }
        let before = try promises()
        try destroyEntry(20)
        try server.respawn(environment: ["ETCLITE_FAILPOINT": failpoint])
        try #require(server.child.wait(seconds: 60) == .signal(SIGKILL), "\(server.log)")
        #expect(try promises() == before)
        try server.restart()
        #expect(try server.files().files.count == 40)
        try server.stop()
        #expect(try Program.etcliteutl("check", server.directory).succeeded)
    }

    @Test(arguments: [20, 60])
    func unappliedEntriesAreNeverDiscarded(corrupt: Int) throws {
        let server = try Server(testDir("data"))
        let state = testDir("data/member/tree.db")
        try write(40, to: server)
        try server.stop()
        let older = try Files.read(state)
        try server.restart()
        try write(80, to: server)
        try server.stop()
        try Files.write(older, to: state)
        try destroyEntry(corrupt)
        let log = try Files.read(testDir("data/member/log.db"))
        try server.respawn()
        if corrupt < 40 {
            try server.waitUntilReady()
            #expect(try server.files().files.count == 80)
        } else {
            #expect(server.child.wait(seconds: 60) == .exit(1))
            let isUnchanged = try Files.read(testDir("data/member/log.db")) == log
            #expect(isUnchanged)
        }
    }
}
