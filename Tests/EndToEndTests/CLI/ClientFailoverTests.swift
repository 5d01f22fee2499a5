import Foundation
import Testing

@Suite("etclitectl while members fail", .blocking)
struct ClientFailoverTests {
    private static let environment = ["ETCDCTL_API": "3"]

    private func run(_ endpoints: String, _ line: String) throws -> Run {
        try Run(
            Program.client, ["--endpoints", endpoints, "--command-timeout=40s"] + line.components(separatedBy: " "),
            environment: Self.environment)
    }

    @Test func ownCommandsSkipAFrozenFirstEndpoint() throws {
        let testDir = try TestDirectory()
        let frozen = try Server(testDir("frozen"))
        let server = try Server(testDir("data"))
        let child = frozen.child
        child.send(SIGSTOP)
        defer { child.send(SIGCONT) }
        let endpoints = "127.0.0.1:\(frozen.port),127.0.0.1:\(server.port)"
        // Each of them would otherwise wait for longer than `Run` does.
        for line in ["put k v", "du", "upgrade status"] {
            let result = try run(endpoints, line + " --command-timeout=10m")
            #expect(result.succeeded, "\(line): \(result.text)")
        }
    }

    @Test func revertLogsInAgainAfterItsPreview() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: ["--bcrypt-cost=4"])
        let endpoint = "127.0.0.1:\(server.port)"
        for line in ["put k old", "put k new", "user add root:r", "auth enable"] {
            try #require(try run(endpoint, line).succeeded)
        }
        let script = """
            { until test -e \(testDir("answer")); do sleep 0.1; done; echo y; } |
            \(Program.client) --endpoints \(endpoint) --command-timeout=40s --user root:r revert k --to @2
            """
        let revert = try Child("bash", ["-c", script], environment: Self.environment, output: testDir("revert.log"))
        defer { revert.kill() }
        let hasAsked = eventually(within: 60) { revert.text.contains("[y/N]") }
        // This invalidates all tokens.
        for line in ["--user root:r auth disable", "auth enable"] { #expect(try run(endpoint, line).succeeded) }
        try Data().write(to: URL(fileURLWithPath: testDir("answer")))
        #expect(hasAsked && revert.wait(seconds: 60) == .exit(0), "\(revert.text)")
        #expect(try run(endpoint, "--user root:r get k").text == "k\nold\n")
    }
}
