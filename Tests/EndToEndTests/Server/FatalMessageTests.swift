import Foundation
import Testing

@Suite("Fatal messages end with the command to run next", .blocking)
struct FatalMessageTests {
    private func command(_ directory: String, flags: [String] = [], port: UInt16? = nil) throws -> String {
        let server = try Server(spawning: directory, flags: flags, port: port)
        #expect(server.child.wait(seconds: 20) == .exit(1), "\(server.log)")
        return (server.messages.last ?? "").components(separatedBy: ", run: ").last ?? ""
    }

    @Test func conflictsNameTheOtherProcess() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        #expect(try command(testDir("data") + "/") == "ps -fp \(server.child.pid)")
        #expect(try command(testDir("other"), port: server.port) == "ss -ltnp sport = :\(server.port)")
    }

    @Test func configurationErrorsNameTheHelpOrThePath() throws {
        let testDir = try TestDirectory()
        #expect(try command(testDir("data"), flags: ["--name", "unlisted"]) == "etclite --help")
        #expect(
            try command(testDir("data"), flags: ["--log-format=text", "--log-outputs", testDir("none/log")])
                == "etclite --help")
        try Files.write([1], to: testDir("file"))
        #expect(try command(testDir("file")) == "namei -l \(testDir("file"))")
    }

    @Test func commandForCorruptLogWorksInAShell() throws {
        let testDir = try TestDirectory()
        let (directory, _) = try Sample.short().copy(to: testDir("it's data"))
        try ExternalEdit.run("update hard_state set term = term + 1", on: directory + "/member/log.db")
        let next = try command(directory)
        try #require(next.hasPrefix("etcliteutl salvage "))
        let run = try Run("/bin/sh", ["-c", Program.offlineTool + next.dropFirst("etcliteutl".count)])
        #expect(
            run.text.contains("the last writes may be missing") && Files.exists(directory + ".salvaged/member/tree.db"),
            "\(run.text)")
    }
}
