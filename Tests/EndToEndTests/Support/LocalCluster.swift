import Foundation
import Testing

/// A cluster of local etclite processes, started with etcd's static bootstrap flags.
final class LocalCluster {
    final class Member: KeyReader {
        let name: String
        let directory: String
        let port: UInt16
        /// The advertised peer URL.
        let peerURL: String
        let listenPeerPort: UInt16
        var initialCluster: [String] = []
        /// Flags for subsequent starts.
        var flags: [String]
        var environment: [String: String] = [:]
        /// A wrapper command and its arguments, such as `prlimit`, that execs the server.
        var launcher: [String] = []
        /// A flag that tests may use freely.
        var isMarked = false
        private(set) var child: Child?
        /// Not beside `directory`, whose disk a test may fill.
        private let logPath: String

        fileprivate init(
            _ name: String, in directory: String, logPath: String, port: UInt16, peerPort: UInt16,
            listenPeerPort: UInt16,
            _ flags: [String]
        ) {
            self.name = name
            self.directory = directory
            self.logPath = logPath
            self.port = port
            self.listenPeerPort = listenPeerPort
            self.flags = flags
            peerURL = "http://127.0.0.1:\(peerPort)"
        }

        var log: String { child?.text ?? "" }
        var isRunning: Bool { child.map { $0.termination == nil } ?? false }

        /// Starts the process without waiting for it to become ready.
        func spawn() throws {
            if isRunning { throw Failure("\(name) is still running") }
            let client = "http://127.0.0.1:\(port)"
            let command =
                launcher + [
                    Program.server, "--name", name, "--data-dir", directory, "--listen-client-urls", client,
                    "--advertise-client-urls", client,
                    "--listen-peer-urls", "http://127.0.0.1:\(listenPeerPort)", "--initial-advertise-peer-urls",
                    peerURL,
                    "--initial-cluster", initialCluster.joined(separator: ","),
                ] + flags
            // A cluster covers both the host's default and several connection loops.
            var environment = environment
            if initialCluster.dropFirst().first?.hasPrefix(name + "=") == true,
                !flags.contains(where: { $0.hasPrefix("--io-threads") })
            {
                environment["ETCD_IO_THREADS"] = "2"
            }
            child = try Child(command[0], Array(command.dropFirst()), environment: environment, output: logPath)
        }

        func awaitReady() throws {
            let isReady = eventually(within: Server.startSeconds) {
                log.contains("ready to serve client requests") || child?.termination != nil
            }
            guard isReady, isRunning else { throw Failure("\(name) did not start: \(log)") }
        }

        func start() throws {
            try spawn()
            try awaitReady()
        }

        func awaitLog(_ text: String, within seconds: Double = 20) throws {
            guard eventually(within: seconds, { log.contains(text) }) else {
                throw Failure("\(name) did not log '\(text)': \(log)")
            }
        }

        func kill() { child?.kill() }

        @discardableResult
        func stop() throws -> Child.Termination {
            child?.send(SIGTERM)
            guard let termination = child?.wait(seconds: 20) else { throw Failure("\(name) did not stop: \(log)") }
            return termination
        }

        func client(timeoutSeconds: Int = 60) -> HTTPClient { HTTPClient(port: port, timeoutSeconds: timeoutSeconds) }

        /// Lists the file nodes below `key` with a quorum read through this member.
        func files(_ key: String = "/") throws -> (files: [String: KeysResponseBody.Node], index: UInt64) {
            try client().files(key, "recursive=true&quorum=true")
        }

        /// Whether the member closes the connection of a request for keys, while it answers probes.
        var looksDead: Bool {
            (try? client().get("/")) == nil && (try? client().request("GET", "/livez").status) == 200
        }

        var isLeader: Bool {
            let response = try? client(timeoutSeconds: 2).request("GET", "/v2/stats/self")
            return response?.text.contains("\"state\":\"StateLeader\"") == true
        }

        /// The index up to which this process has compacted its log; 0 if it has not.
        var compactedIndex: Int {
            guard let last = log.components(separatedBy: "cutting the log up to index ").dropFirst().last else {
                return 0
            }
            return Int(last.prefix { $0.isNumber }) ?? 0
        }

        /// The member ID in hexadecimal.
        func id() throws -> String {
            let text = try client().request("GET", "/v2/stats/self").text
            guard let match = text.firstMatch(of: /"id":"([0-9a-f]+)"/) else { throw Failure("no id in \(text)") }
            return String(match.1)
        }

        /// The Raft index and the etcd index.
        fileprivate func position() throws -> String {
            let response = try client().get("/")
            return "\(response.headers["x-raft-index"] ?? "?") \(response.headers["x-etcd-index"] ?? "?")"
        }

        /// The state hash of the data directory, with all committed log entries applied.
        func stateHash() throws -> String {
            let status = try Program.etcliteutl("status", directory)
            guard let line = status.text.split(separator: "\n").first(where: { $0.contains("state hash") }) else {
                throw Failure("etcliteutl status: \(status.text)")
            }
            return String(line.split(separator: " ").last ?? "")
        }
    }

    private(set) var members: [Member] = []
    let network: FaultNetwork?
    private let testDir: TestDirectory
    private let token: String

    /// - Parameters:
    ///   - flags: Flags for every member.
    ///   - usesFaultNetwork: Whether peer traffic passes through `network`.
    ///   - directories: Data directories, by name, of members that must not be stored in `testDir`.
    init(
        _ names: [String], in testDir: TestDirectory, flags: [String] = [], usesFaultNetwork: Bool = false,
        token: String = "three",
        directories: [String: String] = [:]
    ) throws {
        self.testDir = testDir
        self.token = token
        network = usesFaultNetwork ? FaultNetwork() : nil
        members = try names.map { try makeMember($0, directories[$0] ?? testDir($0), flags) }
        for member in members { member.initialCluster = members.map { "\($0.name)=\($0.peerURL)" } }
    }

    private func makeMember(_ name: String, _ directory: String, _ flags: [String]) throws -> Member {
        let listen = try Ports.free()
        let peer = try network.map { try $0.proxy(of: name, forwardingTo: listen) } ?? listen
        return Member(
            name, in: directory, logPath: testDir(name + ".log"), port: try Ports.free(), peerPort: peer,
            listenPeerPort: listen,
            ["--initial-cluster-token", token] + flags)
    }

    subscript(_ name: String) -> Member {
        get throws {
            guard let member = members.first(where: { $0.name == name }) else {
                throw Failure("no member named \(name)")
            }
            return member
        }
    }

    var running: [Member] { members.filter(\.isRunning) }
    var ports: [UInt16] { members.map(\.port) }

    func start() throws {
        for member in members { try member.spawn() }
        for member in members { try member.awaitReady() }
        try registerMembersWithNetwork()
    }

    /// The network identifies members by the IDs in their handshakes.
    private func registerMembersWithNetwork() throws {
        guard let network else { return }
        for member in running { network.name(try member.id(), member.name) }
    }

    func leader(within seconds: Double = 30) throws -> Member {
        var found: Member?
        _ = eventually(within: seconds) {
            found = members.first { $0.isRunning && $0.isLeader }
            return found != nil
        }
        guard let found else { throw Failure("no leader: \(members.map(\.log).joined(separator: "\n\n"))") }
        return found
    }

    func followers(of leader: Member) -> [Member] { running.filter { $0 !== leader } }

    func moveLeader(to member: Member) throws {
        let target = "\(UInt64(try member.id(), radix: 16) ?? 0)"
        let hasMoved = try eventually(within: 30) {
            _ = try V3JSONClient(port: try leader().port).call("maintenance/transfer-leadership", ["targetID": target])
            return member.isLeader
        }
        guard hasMoved else { throw Failure("\(member.name) did not become the leader: \(member.log)") }
    }

    // MARK: Membership changes

    /// Adds a member with `POST /v2/members`, or a learner through the v3 API. Returns the new member, which is not
    /// started yet.
    func add(_ name: String, by member: Member, flags: [String] = [], isLearner: Bool = false) throws -> Member {
        let new = try makeMember(name, testDir(name), flags + ["--initial-cluster-state", "existing"])
        let (path, more, success) =
            isLearner ? ("/v3/cluster/member/add", ",\"isLearner\":true", 200) : ("/v2/members", "", 201)
        var response = HTTPClient.Response()
        // The request is rejected for five seconds after a member has connected.
        _ = try eventually(within: 20) {
            response = try member.client().request("POST", path, json: "{\"peerURLs\":[\"\(new.peerURL)\"]\(more)}")
            return response.status == success
        }
        guard response.status == success else { throw Failure("member add: \(response.status) \(response.text)") }
        let all = members + [new]
        new.initialCluster = all.map { "\($0.name)=\($0.peerURL)" }
        // A joining member exits if the first peer that answers, in the order of the URLs, still has an older member
        // list.
        if let asked = running.min(by: { $0.peerURL < $1.peerURL }) {
            let peer = HTTPClient(port: asked.listenPeerPort, timeoutSeconds: 5)
            _ = eventually(within: 20) {
                let list = (try? peer.request("GET", "/members").text) ?? ""
                return list.contains(new.peerURL) && list.components(separatedBy: "peerURLs").count == all.count + 1
            }
        }
        members = all
        return new
    }

    /// Removes a member with `DELETE /v2/members/<id>` and drops it from `members`.
    func remove(_ member: Member, _ id: String, by other: Member) throws {
        let response = try other.client().request("DELETE", "/v2/members/\(id)")
        guard response.status == 204 else { throw Failure("member remove: \(response.status) \(response.text)") }
        members.removeAll { $0 === member }
    }

    /// Kills the member and drops it from `members`, without a membership change.
    func forget(_ member: Member) {
        member.kill()
        members.removeAll { $0 === member }
    }

    // MARK: Final verification

    /// Checks every running member against the ledger, stops the members, and checks that all have the same state hash.
    func stopAndFindViolations(_ ledger: Ledger? = nil) throws -> [String] {
        var violations: [String] = []
        for member in running {
            do {
                // A member returns to service a few ticks after its fault has ended. One that does not fails the next
                // read.
                _ = try eventually {
                    try ledger == nil || !member.client().get("/", "quorum=true").text.contains("out of service")
                }
                let found = try ledger?.violations(on: member) ?? []
                violations += found.prefix(3).map { "\(member.name): \($0)" }
            } catch {
                violations.append("\(member.name): \(error); \(member.log.suffix(1000))")
            }
        }
        var positions: Set<String> = []
        let haveConverged = try eventually(within: 20) {
            positions = Set(try running.map { try $0.position() })
            return positions.count == 1
        }
        if !haveConverged { violations.append("the members did not converge: \(positions)") }
        let stopped = running
        for member in stopped { member.child?.send(SIGTERM) }
        for member in stopped where try member.stop() != .signal(SIGTERM) {
            violations.append("\(member.name) did not exit by SIGTERM")
        }
        var hashes: [String: [String]] = [:]
        for member in members { hashes[try member.stateHash(), default: []].append(member.name) }
        if hashes.count != 1 || hashes.keys.contains("") { violations.append("the state hashes differ: \(hashes)") }
        return violations
    }

    func stopAndExpectNoViolations(_ ledger: Ledger? = nil, sourceLocation: SourceLocation = #_sourceLocation) throws {
        let violations = try stopAndFindViolations(ledger)
        #expect(violations == [], sourceLocation: sourceLocation)
    }
}
