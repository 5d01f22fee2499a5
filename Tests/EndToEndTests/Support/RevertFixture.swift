import Foundation
import Testing

/// A single member, with shortcuts for changing its keys and for running `etclitectl revert`.
final class RevertFixture {
    let testDir: TestDirectory
    let server: Server
    let v2: HTTPClient
    let v3: V3JSONClient

    /// - Parameter isSlow: Delays each commit, so that a test can act while a revert of many keys is under way.
    init(flags: [String] = [], isSlow: Bool = false, environment: [String: String] = [:]) throws {
        testDir = try TestDirectory()
        server = try Server(
            testDir("data"), flags: flags,
            environment: isSlow ? ["ETCLITE_FAILPOINT": "log.append.before-commit:50ms"] : environment)
        v2 = server.client()
        v3 = V3JSONClient(port: server.port)
    }

    private var connection: [String] { ["--endpoints", "http://127.0.0.1:\(server.port)", "--command-timeout", "60s"] }

    private var planEnvironment: [String: String] { ["TMPDIR": testDir(".")] }

    /// The paths of the plans that reverts have left.
    func plans() throws -> [String] {
        try FileManager.default.contentsOfDirectory(atPath: testDir(".")).filter { $0.hasPrefix("etclite-revert-") }.map
        {
            testDir($0)
        }
    }

    /// Runs a v3 command that must succeed, and returns its output.
    @discardableResult
    func ctl(_ arguments: String...) throws -> String {
        let run = try Run(Program.client, connection + arguments, environment: ["ETCDCTL_API": "3"])
        guard run.succeeded else { throw Failure("\(arguments): \(run.text)") }
        return run.text
    }

    func revert(_ arguments: [String]) throws -> Run {
        try Run(Program.client, ["revert"] + connection + arguments, environment: planEnvironment)
    }
    func revert(_ arguments: String...) throws -> Run { try revert(arguments) }

    func startRevert(_ arguments: [String]) throws -> Child {
        try Child(
            Program.client, ["revert"] + connection + arguments, environment: planEnvironment,
            output: testDir("revert.log"))
    }

    /// Runs a revert, calls `atPrompt` once it asks, and then answers.
    func revert(
        _ arguments: [String], command: String = "revert", answering answer: String, atPrompt: () throws -> Void = {}
    )
        throws -> Child
    {
        let signal = testDir("answer-\(UUID().uuidString)")
        let script = #"(while [ ! -e "$0" ] && [ -d "${0%/*}" ]; do sleep 0.05; done; echo \#(answer)) | "$@""#
        let child = try Child(
            "sh", ["-c", script, signal, Program.client, command] + connection + arguments,
            environment: planEnvironment,
            output: signal + ".log")
        guard eventually(within: 60, { child.text.contains("[y/N]") }) else {
            throw Failure("no question: \(child.text)")
        }
        try atPrompt()
        try Files.write([], to: signal)
        guard child.wait(seconds: 60) != nil else { throw Failure("the revert does not end: \(child.text)") }
        return child
    }

    /// Runs the command that an earlier revert printed for finishing it.
    func resume(from output: String) throws -> Run {
        guard let match = output.firstMatch(of: /credentials and: etclitectl (revert .*)/) else {
            throw Failure(output)
        }
        return try Run(
            "sh", ["-c", "\"$0\" \(match.1) --yes --command-timeout 60s", Program.client], environment: planEnvironment)
    }

    /// The present log index.
    func index() throws -> String {
        guard let index = try v3.call("maintenance/status", [:])?["raftAppliedIndex"] else {
            throw Failure("no status")
        }
        return "\(index)"
    }

    /// Writes v3 keys, in transactions of `batch` keys.
    func put(_ values: [String: String], batch: Int = 100) throws {
        let puts = values.map { ["request_put": ["key": V3JSONClient.base64($0), "value": V3JSONClient.base64($1)]] }
        for start in stride(from: 0, to: puts.count, by: batch) {
            try #require(try v3.call("kv/txn", ["success": Array(puts[start...].prefix(batch))]) != nil)
        }
    }

    func delete(_ key: String) throws {
        try #require(try v3.call("kv/deleterange", ["key": V3JSONClient.base64(key)]) != nil)
    }

    func values(_ prefix: String = "/") throws -> [String: String] {
        Dictionary(uniqueKeysWithValues: try v3.range(prefix).states.map { ($0.key, $0.value) })
    }

    /// The v2 nodes that are not hidden. A directory has the value "/".
    func nodes() throws -> [String: String] {
        let all = try v2.get("/", "recursive=true").decodeBody().node?.all ?? []
        return Dictionary(uniqueKeysWithValues: all.compactMap { node in node.key.map { ($0, node.value ?? "/") } })
    }

    func remove(_ path: String) throws {
        try #require(try v2.request("DELETE", "/v2/keys\(path)?recursive=true").isSuccess)
    }

    func makeDirectory(_ path: String) throws {
        try #require(try v2.request("PUT", "/v2/keys\(path)?dir=true").isSuccess)
    }
}
