import Foundation
import Testing

/// Behaviour of the programs in a terminal and in a pipe.
@Suite("Terminal and pipe", .blocking)
struct TerminalTests {
    @Test(
        "v2 member list prints a table in a terminal, coloured unless that is disabled, and etcdctl's format in a pipe",
        .enabled(if: Program.isInstalled("script"), "needs script of bsdutils"))
    func memberListAdaptsToTerminalAndPipe() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let url = "http://127.0.0.1:\(server.port)"
        let words = ["--endpoints", url, "member", "list"]
        func inTerminal(_ environment: [String: String]) throws -> String {
            let line = (["ETCDCTL_API=2", Program.client] + words).joined(separator: " ")
            return try Run("script", ["-qec", line, "/dev/null"], environment: environment).text
        }
        let coloured = try inTerminal(["TERM": "xterm", "NO_COLOR": ""])
        #expect(coloured.hasPrefix("ID ") && coloured.contains("\u{1b}[32mleader\u{1b}[0m"), "\(coloured)")
        for environment in [["TERM": "dumb"], ["TERM": "xterm", "NO_COLOR": "1"]] {
            let plain = try inTerminal(environment)
            #expect(plain.hasPrefix("ID ") && plain.contains("  leader  ") && !plain.contains("\u{1b}"), "\(plain)")
        }
        let piped = try Run(Program.client, words, environment: ["TERM": "xterm", "ETCDCTL_API": "2"]).text
        #expect(
            piped.wholeMatch(
                of: /[0-9a-f]+: name=default peerURLs=http:\/\/127.0.0.1:\d+ clientURLs=http:\/\/127.0.0.1:\d+ isLeader=true\n/)
                != nil, "\(piped)")
    }

    @Test(
        "A server shuts down cleanly when its terminal is closed",
        .enabled(if: Program.isInstalled("script"), "needs script of bsdutils"))
    func closingTerminalStopsServerCleanly() throws {
        let testDir = try TestDirectory()
        let (port, peer, log) = (try Ports.free(), try Ports.free(), testDir("log"))
        let (url, peerURL) = ("http://127.0.0.1:\(port)", "http://127.0.0.1:\(peer)")
        let line = [
            Program.server, "--data-dir", testDir("data"), "--log-outputs", log, "--listen-client-urls", url,
            "--advertise-client-urls", url,
            "--listen-peer-urls", peerURL, "--initial-advertise-peer-urls", peerURL, "--initial-cluster", "default=\(peerURL)",
        ].joined(separator: " ")
        let window = try Child("script", ["-qec", "exec " + line, "/dev/null"], output: testDir("window"))
        func awaitLog(_ text: String) -> Bool {
            eventually(within: Server.startSeconds) {
                String(decoding: (try? Files.read(log)) ?? [], as: UTF8.self).contains(text)
            }
        }
        guard awaitLog("ready to serve client requests") else { throw Failure("the server did not start: \(window.text)") }
        #expect(try HTTPClient(port: port).put("/k", "v").isSuccess)
        window.kill()
        #expect(awaitLog(#""received signal; shutting down","signal":"hangup""#))
        // The lock file is empty after a clean shutdown.
        #expect(eventually(within: 20) { Files.size(testDir("data") + "/member/lock") == 0 })
    }

    @Test func namesOfUsersAndRolesCannotControlTheTerminal() throws {
        let name = "x\u{1b}[2J\u{9b}"
        let store = try RevertFixture(flags: ["--bcrypt-cost", "4"])
        let commands = [
            ("3", "user add \(name):p"), ("3", "role add \(name)"), ("3", "user grant-role \(name) \(name)"),
            ("3", "role grant-permission \(name) read \(name)"), ("3", "user list"),
            ("3", "role list"),
            ("3", "user get \(name) --detail"), ("2", "user add \(name):p"), ("2", "user list"),
        ]
        for (api, line) in commands {
            let words = ["--endpoints", "http://127.0.0.1:\(store.server.port)"] + line.components(separatedBy: " ")
            let run = try Run(Program.client, words, environment: ["ETCDCTL_API": api])
            #expect(run.succeeded && run.text.contains("[2J"), "\(run.text.debugDescription)")
            #expect(!run.text.contains("\u{1b}") && !run.text.contains("\u{9b}"), "\(run.text.debugDescription)")
        }
    }
}
