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
                of:
                    /[0-9a-f]+: name=default peerURLs=http:\/\/127.0.0.1:\d+ clientURLs=http:\/\/127.0.0.1:\d+ isLeader=true\n/
            )
                != nil, "\(piped)")
    }

    @Test(
        "A server shuts down cleanly when its terminal is closed",
        .enabled(if: Program.isInstalled("script"), "needs script of bsdutils"))
    func closingTerminalStopsServerCleanly() throws {
        let testDir = try TestDirectory()
        let port = try Ports.free()
        let peer = try Ports.free()
        let log = testDir("log")
        let url = "http://127.0.0.1:\(port)"
        let peerURL = "http://127.0.0.1:\(peer)"
        let line = [
            Program.server, "--data-dir", testDir("data"), "--log-outputs", log, "--listen-client-urls", url,
            "--advertise-client-urls", url,
            "--listen-peer-urls", peerURL, "--initial-advertise-peer-urls", peerURL, "--initial-cluster",
            "default=\(peerURL)",
        ].joined(separator: " ")
        let window = try Child("script", ["-qec", "exec " + line, "/dev/null"], output: testDir("window"))
        func awaitLog(_ text: String) -> Bool {
            eventually(within: Server.startSeconds) {
                String(decoding: (try? Files.read(log)) ?? [], as: UTF8.self).contains(text)
            }
        }
        guard awaitLog("ready to serve client requests") else {
            throw Failure("the server did not start: \(window.text)")
        }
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

    @Test(.enabled(if: Program.isInstalled("script"), "needs script of bsdutils"))
    func keysAndValuesCannotControlTheTerminal() throws {
        let store = try RevertFixture()
        let word = "x\u{1b}[2J"
        let lease = String(try store.ctl("lease", "grant", "600").split(separator: " ")[1])
        try store.ctl("put", "/" + word, word, "--lease", lease)
        let client = "\(Program.client) --endpoints 127.0.0.1:\(store.server.port)"
        let lines = [
            "\(client) get / --prefix", "\(client) get / --prefix -w protobuf",
            "\(client) lease timetolive \(lease) --keys",
            #"\#(client) --no-sync set "/$WORD/$WORD" "$WORD""#, "\(client) --no-sync ls -r",
            #"\#(Program.offlineTool) get \#(store.server.directory) "/$WORD" --v3 --raw"#,
        ]
        for line in lines {
            let run = try Run(
                "script", ["-qec", line, "/dev/null"], environment: ["WORD": word, "TERM": "xterm", "NO_COLOR": ""])
            #expect(run.text.contains(#"x\u001b[2J"#) && !run.text.contains(word), "\(run.text.debugDescription)")
        }
        #expect(try store.ctl("get", "/", "--prefix") == "/\(word)\n\(word)\n")
    }

    /// The arguments of `script` that run the client on a terminal, where it finds no kubectl.
    private func onTerminal(_ words: String, _ store: RevertFixture) -> [String] {
        [
            "-qefc",
            "exec env PATH=/nonexistent \(Program.client) --endpoints 127.0.0.1:\(store.server.port) --command-timeout 60s \(words)",
            "/dev/null",
        ]
    }

    @Test(.enabled(if: Program.isInstalled("script"), "needs script of bsdutils"))
    func slowCommandShowsProgress() throws {
        let store = try RevertFixture()
        let window = try Child("script", onTerminal("top --duration 5m", store), output: store.testDir("window"))
        defer { window.kill() }
        #expect(eventually(within: 60) { window.text.contains("counting requests [") }, "\(window.text)")
    }

    @Test(.enabled(if: Program.isInstalled("script"), "needs script of bsdutils"))
    func longPreviewIsASummaryWithItsConflictsOnlyOnATerminal() throws {
        let store = try RevertFixture()
        func write(_ numbers: Range<Int>, value: Int, uid: String = "u") throws {
            let objects = numbers.map {
                (
                    "/registry/configmaps/n/c\($0)",
                    #"{"apiVersion":"v1","kind":"ConfigMap","metadata":{"uid":"\#(uid)\#($0)"},"data":\#(value)}"#
                )
            }
            try store.put(Dictionary(uniqueKeysWithValues: objects))
        }
        func expectSummary(_ command: String) throws {
            let text = try Run("script", onTerminal(command + " --dry-run", store)).text
            #expect(text.contains("40 in /registry/configmaps/n/"), "\(text)")
            #expect(text.contains(/conflict .*c140/), "\(text)")
            #expect(text.ranges(of: /c1\d\d/).count < 20, "\(text)")
            let piped = try Run("script", onTerminal(command + " --dry-run | cat", store)).text
            #expect(piped.ranges(of: /c1\d\d/).count > 40, "\(piped)")
        }
        try store.put(["/registry/namespaces/n": #"{"apiVersion":"v1","kind":"Namespace","metadata":{"uid":"n"}}"#])
        try write(100..<141, value: 1)
        try write(100..<141, value: 2)
        try write(140..<141, value: 3)
        try expectSummary("revert / --to @3 --until @4")
        try expectSummary("kube revert --since @3 --until @4")
        try store.ctl("del", "--prefix", "/registry/configmaps/")
        try write(140..<141, value: 4, uid: "new")
        try expectSummary("kube undelete --since @5")
    }

    @Test func conflictsBeyondOneScreenAreCounted() throws {
        let store = try RevertFixture()
        for value in 1...3 {
            try store.put(Dictionary(uniqueKeysWithValues: (0..<100).map { ("/a/\($0)", "\(value)") }))
        }
        let text = try Run("script", onTerminal("revert / --to @2 --until @3 --dry-run", store)).text
        #expect(text.contains("70 to leave alone") && text.ranges(of: "conflict  ").count < 40, "\(text)")
    }

    @Test func forgetSaysThatAPlainNumberIsAnIndex() throws {
        let store = try RevertFixture()
        try store.put(["/k": "1"])
        let index = try store.index()
        #expect(try store.ctl("forget", "--before", index, "--yes").contains("give --before @\(index)."))
    }

    @Test func revertSaysNextToItsQuestionThatAPlainNumberIsAnIndex() throws {
        let store = try RevertFixture()
        try store.put(["/k": "1"])
        let index = try store.index()
        try store.put(["/k": "2"])
        let text = try store.revert(["/", "--to", index], answering: "n").text
        #expect(text.contains("means revision 2. For revision \(index), give --to @\(index).\nRevert?"), "\(text)")
        #expect(try !store.revert("/", "--to", "@2", "--dry-run").text.contains("is a log index"))
        #expect(
            try !store.revert("/", "--to", index, "--until", store.index(), "--dry-run").text.contains("is a log index")
        )
    }
}
