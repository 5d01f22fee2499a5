import Foundation

/// A member whose bootstrap flags each test chooses: static, discovery, or those of etcd 0.4.
final class ManualMember {
    let name: String
    let directory: String
    let port: UInt16
    private(set) var peerPort: UInt16
    private(set) var child: Child?

    init(_ name: String, in testDir: TestDirectory) throws {
        self.name = name
        directory = testDir(name)
        port = try Ports.free()
        peerPort = try Ports.free()
    }

    var clientURL: String { "http://127.0.0.1:\(port)" }
    var peerURL: String { "http://127.0.0.1:\(peerPort)" }
    var log: String { child?.text ?? "" }

    /// Picks a new peer port for the next start.
    func changePeerPort() throws { peerPort = try Ports.free() }

    /// Starts the member with etcd's static bootstrap flags, without waiting.
    func spawn(_ members: [ManualMember], state: String = "new", token: String = "loose", flags: [String] = []) throws {
        try spawn(
            flags: [
                "--name", name, "--data-dir", directory, "--listen-client-urls", clientURL, "--advertise-client-urls",
                clientURL,
                "--listen-peer-urls", peerURL, "--initial-advertise-peer-urls", peerURL, "--initial-cluster-token",
                token,
                "--initial-cluster-state", state, "--initial-cluster",
                members.map { "\($0.name)=\($0.peerURL)" }.joined(separator: ","),
            ] + flags)
    }

    /// Starts the member with the given bootstrap flags, such as `--discovery`, without waiting.
    func spawn(bootstrapFlags flags: [String], program: String = Program.server, environment: [String: String] = [:])
        throws
    {
        try spawn(
            program: program, environment: environment,
            flags: [
                "--name", name, "--data-dir", directory, "--listen-client-urls", clientURL, "--advertise-client-urls",
                clientURL,
                "--listen-peer-urls", peerURL, "--initial-advertise-peer-urls", peerURL,
            ] + flags)
    }

    /// Waits until the log contains `text`.
    func awaitLog(_ text: String, within seconds: Double = 20) throws {
        guard eventually(within: seconds, { log.contains(text) }) else {
            throw Failure("\(name) did not log '\(text)': \(log)")
        }
    }

    /// Starts the member with the flags of etcd 0.4.6, without waiting.
    func spawn(joining peers: [ManualMember]) throws {
        var flags = [
            "-name", name, "-data-dir", directory, "-addr", "127.0.0.1:\(port)", "-peer-addr", "127.0.0.1:\(peerPort)",
        ]
        if !peers.isEmpty { flags += ["-peers", peers.map { "127.0.0.1:\($0.peerPort)" }.joined(separator: ",")] }
        try spawn(flags: flags)
    }

    private func spawn(program: String = Program.server, environment: [String: String] = [:], flags: [String]) throws {
        if let child, child.termination == nil { throw Failure("\(name) is still running") }
        child = try Child(program, flags, environment: environment, output: directory + ".log")
    }

    func awaitReady() throws {
        let isReady = eventually(within: Server.startSeconds) {
            log.contains("ready to serve client requests") || child?.termination != nil
        }
        guard isReady, child?.termination == nil else { throw Failure("\(name) did not start: \(log)") }
    }

    /// Waits for the process to exit on its own.
    func awaitTermination() throws -> Child.Termination {
        guard let termination = child?.wait(seconds: 20) else { throw Failure("\(name) is still running: \(log)") }
        return termination
    }

    func kill() { child?.kill() }
    func deleteData() { Files.remove(directory) }
    func client() -> HTTPClient { HTTPClient(port: port) }

    /// The response body for a GET on the peer port; nil if the request fails.
    func peerResponse(_ path: String) -> String? {
        try? HTTPClient(port: peerPort, timeoutSeconds: 2).request("GET", path).text
    }

    /// Waits until this member's own list of members has the URL. It may learn of a change later than the member that
    /// made it.
    func awaitListed(_ url: String) throws {
        guard eventually(within: 30, { peerResponse("/members")?.contains(url) == true }) else {
            throw Failure("\(name) does not list \(url): \(log)")
        }
    }

    func isLeader() -> Bool {
        (try? client().request("GET", "/v2/stats/self").text.contains("\"state\":\"StateLeader\"")) ?? false
    }

    /// This member's ID, looked up in the member list of `other`.
    func id(listedBy other: ManualMember) throws -> String {
        struct List: Decodable {
            struct Member: Decodable {
                let id: String
                let peerURLs: [String]
            }
            let members: [Member]
        }
        let response = try other.client().request("GET", "/v2/members")
        let list = try JSONDecoder().decode(List.self, from: Data(response.body))
        guard let found = list.members.first(where: { $0.peerURLs == [peerURL] }) else {
            throw Failure("no \(name) in \(response.text)")
        }
        return found.id
    }

    /// Runs `etclitectl` with API 2, retrying while the cluster rejects a membership change that follows another too
    /// closely.
    func ctl(_ words: String...) throws -> Run {
        var run: Run?
        _ = try eventually(within: 20) {
            let one = try Run(
                Program.client, ["--endpoints", clientURL, "--total-timeout", "15s", "--timeout", "10s"] + words,
                environment: ["ETCDCTL_API": "2"])
            run = one
            return !one.text.contains("must be connected for 5 s")
        }
        guard let run else { throw Failure("\(words) was not run") }
        return run
    }
}
