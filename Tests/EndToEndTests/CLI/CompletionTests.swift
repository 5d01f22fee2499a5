import Foundation
import Testing

/// Shell completion, manual pages, and invocation under etcd's program names.
@Suite("Program names, completion and manual pages", .blocking)
struct CompletionTests {
    private static let programs = [
        ("etclite", Program.server), ("etclitectl", Program.client), ("etcliteutl", Program.offlineTool),
    ]

    private static func script(_ program: String, for shell: String, in testDir: TestDirectory) throws -> String {
        let run = try Run(program, ["completion", shell])
        guard run.succeeded else { throw Failure("\(program) completion \(shell): \(run.text)") }
        let path = testDir(URL(fileURLWithPath: program).lastPathComponent + "." + shell)
        try Files.write(Array(run.text.utf8), to: path)
        return path
    }

    /// The completions that bash offers for the last word.
    private static func completions(_ words: [String], _ function: String, _ script: String) throws -> [String] {
        let list = words.map { "'\($0)'" }.joined(separator: " ")
        let run = try Run(
            "/bin/bash",
            [
                "-c",
                "compopt() { :; }; source \(script); COMP_WORDS=(\(list)); COMP_CWORD=\(words.count - 1); \(function); printf '%s\\n' \"${COMPREPLY[@]}\"",
            ])
        return run.text.split(separator: "\n").map(String.init).sorted()
    }

    @Test(
        "bash completes commands, flags and flag values for the server and the client",
        .enabled(if: Program.isInstalled("bash"), "needs bash"))
    func bashCompletesCommandsFlagsAndValues() throws {
        let testDir = try TestDirectory()
        let client = try Self.script(Program.client, for: "bash", in: testDir)
        let server = try Self.script(Program.server, for: "bash", in: testDir)
        for (words, expected) in [
            (["etclitectl", "mem"], ["member"]),
            (["etclitectl", "member", ""], ["add", "list", "promote", "remove", "update"]),
            (["etcdctl", "--output", "e"], ["extended"]), (["etcdctl", "-w", "j"], ["json"]),
            (["etcdctl", "lease", "g"], ["grant"]), (["etcdctl", "-o", "j"], ["json"]),
            (["etcdctl", "--endpoints", "http://x", "set", "--swap"], ["--swap-with-index", "--swap-with-value"]),
            // A flag's value must not be mistaken for a command.
            (["etcdctl", "--endpoints", "member", "ro"], ["role"]), (["etcdctl", "completion", "f"], ["fish"]),
            (["etcdctl", "--endpoints", ""], []),
            (["etclitectl", "kube", "get", "--so"], ["--source"]),
            (["etclitectl", "kube", "get", "-o", "y"], ["yaml"]),
        ] { #expect(try Self.completions(words, "_etclitectl", client) == expected, "\(words)") }
        for (words, expected) in [
            (["etcd", "--initial-cluster-s"], ["--initial-cluster-state"]),
            (["etcd", "--initial-cluster-state", ""], ["existing", "new"]),
            (["etclite", "--force-new-cluster", "--listen-m"], ["--listen-metrics-urls"]),
            (["etclite", "comp"], ["completion"]),
        ] { #expect(try Self.completions(words, "_etclite", server) == expected, "\(words)") }
        let files = try Self.completions(["etcd", "--config-file", testDir.path + "/etclitectl"], "_etclite", server)
        #expect(files == [client])
        let utility = try Self.script(Program.offlineTool, for: "bash", in: testDir)
        #expect(try Run("/bin/bash", ["-n", utility]).succeeded)
    }

    @Test("The zsh and fish completion scripts are syntactically valid", arguments: ["zsh", "fish"])
    func zshAndFishScriptsAreValid(shell: String) throws {
        try Program.skipUnlessInstalled(shell)
        let testDir = try TestDirectory()
        for (_, program) in Self.programs {
            let path = try Self.script(program, for: shell, in: testDir)
            let run = try Run("/usr/bin/env", [shell, "-n", path])
            #expect(run.succeeded, "\(program): \(run.text)")
        }
        guard shell == "fish" else { return }
        let script = try Self.script(Program.client, for: "fish", in: testDir)
        let run = try Run(
            "/usr/bin/env",
            ["fish", "-c", "source \(script); complete -C 'etclitectl member '; complete -C 'etcdctl --output j'"])
        for word in ["add", "list", "remove", "update", "json"] { #expect(run.text.contains(word), "\(run.text)") }
    }

    @Test(
        "Each manual page documents flags and commands, and man renders it without warnings",
        arguments: programs.map(\.0))
    func manualPageListsFlagsAndRendersWithoutWarnings(name: String) throws {
        let testDir = try TestDirectory()
        let program = try #require(Self.programs.first { $0.0 == name }).1
        let path = try Self.script(program, for: "man", in: testDir)
        let text = String(decoding: try Files.read(path), as: UTF8.self)
        let words = [
            "etclite": ["initial\\-cluster\\-state", "NOTIFY_SOCKET"],
            "etclitectl": ["member add", "swap\\-with\\-value"],
            "etcliteutl": ["\\-\\-bump\\-revision"],
        ]
        for word in words[name] ?? [] { #expect(text.contains(word), "\(word)") }
        try Program.skipUnlessInstalled("man")
        let run = try Run(
            "/usr/bin/env", ["man", "--warnings", "-l", path],
            environment: ["MANPAGER": "cat", "LC_ALL": "C.UTF-8", "MANWIDTH": "200"])
        #expect(run.succeeded && !run.text.contains("troff:"), "\(run.text.prefix(500))")
    }

    @Test("The server and the client behave the same when invoked as etcd and etcdctl")
    func programsBehaveTheSameUnderEtcdNames() throws {
        let testDir = try TestDirectory()
        for (link, program) in [("etcd", Program.server), ("etcdctl", Program.client)] {
            try FileManager.default.createSymbolicLink(atPath: testDir(link), withDestinationPath: program)
            for arguments in [["--version"], ["--nosuch"], ["completion", "bash"]] {
                let one = try Run(testDir(link), arguments)
                let other = try Run(program, arguments)
                #expect(one.termination == other.termination)
                // The client's help shows the name that it was invoked with, and only under its own name its release and
                // an introduction of its own.
                func common(_ text: String) -> String {
                    text.replacing(/(?s)NAME:\n.*?USAGE:/, with: "").replacing("etcdctl", with: "etclitectl")
                }
                let expected = other.text.replacing(/etclite version: .*\n| \(etclite \d.*\)/, with: "")
                #expect(common(one.text) == common(expected))
            }
        }
        let port = try Ports.free()
        let peer = try Ports.free()
        let url = "http://127.0.0.1:\(port)"
        let peerURL = "http://127.0.0.1:\(peer)"
        let server = try Child(
            testDir("etcd"),
            [
                "--data-dir", testDir("data"), "--listen-client-urls", url, "--advertise-client-urls", url,
                "--listen-peer-urls",
                peerURL,
                "--initial-advertise-peer-urls", peerURL, "--initial-cluster", "default=\(peerURL)",
            ], output: testDir("log"))
        #expect(eventually(within: Server.startSeconds) { server.text.contains("ready to serve") })
        // A slow sync of the log can outlast the 2 s for which a v2 command waits by default.
        let patience = ["--timeout", "60s", "--total-timeout", "60s"]
        #expect(try Run(testDir("etcdctl"), patience + ["--endpoints", url, "set", "/k", "v"]).text == "v\n")
        #expect(try Run(testDir("etcdctl"), ["--endpoints", url, "get", "/k"]).text.hasSuffix("\nv\n"))
        server.kill()
    }
}
