import Foundation
import Synchronization
import TestSupport
import Testing

private let hasEtcd34 =
    ["bash", "etcdctl", "etcd"].allSatisfy(Program.isInstalled) && Program.isEtcd34("etcd")
    && ((try? Run("etcdctl", ["version"], environment: ["ETCDCTL_API": "3"]))?.text.contains("etcdctl version: 3.4.")
        ?? false)

/// Runs `Clients/etcdctl-v3.txt` with etcdctl and etclitectl against servers with identical histories, and separately
/// tests the etcdctl commands that cannot be compared that way.
@Suite(
    "The v3 command-line client", .blocking, .enabled(if: hasEtcd34, "needs bash, and etcd-client and etcd-server 3.4"))
struct EtcdctlV3Tests {
    /// Defines `ctl` for the script lines. `timeout` is wrapped because the real one cannot run shell functions.
    private static let prelude = """
        set -o pipefail
        ctl() { "$CLIENT" --endpoints="$URL" "$@"; }
        timeout() {
            local options=()
            while [[ $1 == -* ]]; do options+=("$1" "$2"); shift 2; done
            local seconds=$1; shift 2
            command timeout "${options[@]}" "$seconds" "$CLIENT" --endpoints="$URL" "$@"
        }

        """

    /// Marks the lines of help and of the `fields` format that etcdctl 3.4 lacks.
    private static let additions = [
        "--auth-jwt-token=", "--etcd-version=", "--max-recv-bytes=", "--max-request-bytes=", "--range[",
        "\"StorageVersion\"",
    ]

    private static func lines() throws -> [String] {
        let path = Repository.endToEndTests + "/Clients/etcdctl-v3.txt"
        return String(decoding: try Files.read(path), as: UTF8.self).split(separator: "\n").map(String.init).filter {
            !$0.hasPrefix("#")
        }
    }

    /// A client with its own server.
    private struct ClientServerPair {
        let client: String
        let port: UInt16
        let server: Child

        /// - Parameter advertised: The client and peer URLs that all servers advertise, so that IDs and member lists
        ///   match.
        init(client: String, server program: String, _ directory: String, advertised: [String]) throws {
            self.client = client
            port = try Ports.free()
            let url = "http://127.0.0.1:\(port)"
            server = try Child(
                program,
                [
                    "--name", "m", "--data-dir", directory, "--listen-client-urls", url, "--advertise-client-urls",
                    advertised[0],
                    "--listen-peer-urls", "http://127.0.0.1:\(try Ports.free())", "--initial-advertise-peer-urls",
                    advertised[1],
                    "--initial-cluster", "m=\(advertised[1])", "--bcrypt-cost", "4",
                ], output: directory + ".log")
            let isReady = eventually(within: Server.startSeconds) {
                (try? Run(
                    Program.client, ["--endpoints", url, "endpoint", "health"], environment: ["ETCDCTL_API": "3"]))?
                    .succeeded ?? false
            }
            guard isReady else { throw Failure("\(program) did not start: \(server.text)") }
        }

        /// Returns the output, without etcdctl's retry log lines, followed by the exit status.
        func runLine(_ line: String) throws -> String {
            let run = try Run(
                "bash", ["-c", EtcdctlV3Tests.prelude + line],
                environment: ["CLIENT": client, "URL": "http://127.0.0.1:\(port)", "ETCDCTL_API": "3"])
            let text = run.text.split(separator: "\n", omittingEmptySubsequences: false).filter { line in
                !line.hasPrefix("{\"level\"") && !EtcdctlV3Tests.additions.contains { line.contains($0) }
            }
            .joined(separator: "\n")
            // Mask versions: etclite reports the etcd version that it emulates.
            return text.replacing("127.0.0.1:\(port)", with: "SERVER").replacing(
                /3\.\d\.\d+|(?:version: |\t)3\.\d\n/, with: "VERSION")
                + "\(run.termination)"
        }
    }

    @Test("etclitectl matches the output and exit status of etcdctl on etcd, and both clients do so on etclite")
    func outputAndExitStatusMatchEtcdctl() throws {
        let testDir = try TestDirectory()
        // The help text shows the name that the program was invoked with.
        try FileManager.default.createSymbolicLink(atPath: testDir("etcdctl"), withDestinationPath: Program.client)
        let advertised = ["http://127.0.0.1:\(try Ports.free())", "http://127.0.0.1:\(try Ports.free())"]
        // The first pair is the reference.
        var programs = [("etcdctl", "etcd"), ("etcdctl", Program.server), (testDir("etcdctl"), Program.server)]
        // If both servers answer etcdctl alike, and both clients print the same on etclite, this pair can show little
        // more.
        if Soak.isEnabled { programs.append((testDir("etcdctl"), "etcd")) }
        let pairs = try programs.enumerated().map { number, names in
            try ClientServerPair(client: names.0, server: names.1, testDir("data\(number)"), advertised: advertised)
        }
        for line in try Self.lines() {
            // Many lines wait for a timeout, so the pairs run each line at the same time.
            let outputs = Mutex([String](repeating: "", count: pairs.count))
            try FaultHarness.runInThreads(pairs.count) { number in
                let output = try pairs[number].runLine(line)
                outputs.withLock { $0[number] = output }
            }
            let actual = outputs.withLock { $0 }
            for number in pairs.indices.dropFirst() {
                #expect(actual[number] == actual[0], "\(programs[number]): \(line)")
            }
        }
    }

    /// Runs etcdctl, which must succeed, and returns its output.
    @discardableResult
    private func etcdctl(_ server: Server, _ words: String...) throws -> String {
        let flags = ["--endpoints=127.0.0.1:\(server.port)", "--dial-timeout=20s", "--command-timeout=30s"]
        let run = try Run("etcdctl", flags + words, environment: ["ETCDCTL_API": "3"])
        guard run.succeeded else { throw Failure("etcdctl \(words): \(run.text)") }
        return run.text
    }

    @Test(
        "A snapshot that etcdctl saves from etclite is restored with its revisions and its history"
    )
    func snapshotSavedByEtcdctlIsRestored() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        for value in ["old", "new"] { try etcdctl(server, "put", "/k", value) }
        try etcdctl(server, "snapshot", "save", testDir("backup.db"))
        let cluster = try LocalCluster(["a"], in: testDir)
        let member = try cluster["a"]
        let restore = try Run(
            Program.client,
            [
                "snapshot", "restore", testDir("backup.db"), "--name", "a", "--initial-cluster", "a=\(member.peerURL)",
                "--initial-advertise-peer-urls", member.peerURL, "--data-dir", member.directory,
            ], environment: ["ETCDCTL_API": "3"])
        try #require(restore.succeeded, "\(restore.text)")
        try cluster.start()
        let client = V3JSONClient(port: member.port)
        let now = try client.range("/").states
        #expect(now == [V3JSONClient.KeyState(key: "/k", value: "new", created: 2, modified: 3)])
        #expect(try client.range("/", at: 2).states.map(\.value) == ["old"])
    }

    @Test("etcdctl make-mirror copies a prefix between two etclite servers, including later puts and deletes")
    func makeMirrorCopiesExistingKeysAndChanges() throws {
        let testDir = try TestDirectory()
        let source = try Server(testDir("source"))
        let target = try Server(testDir("target"))
        for key in ["/from/a", "/from/b", "/other"] { try etcdctl(source, "put", key, "1") }
        let mirror = try Child(
            "etcdctl",
            [
                "--endpoints=127.0.0.1:\(source.port)", "--dial-timeout=20s", "make-mirror", "--prefix=/from/",
                "--dest-prefix=/to/", "127.0.0.1:\(target.port)",
            ],
            environment: ["ETCDCTL_API": "3"], output: testDir("mirror.log"))
        defer { mirror.kill() }
        let client = V3JSONClient(port: target.port)
        func expectMirrored(_ expected: [String]) throws {
            var actual: [String] = []
            _ = try eventually(within: 30) {
                actual = try client.range("/").states.map { "\($0.key)=\($0.value)" }
                return actual == expected
            }
            #expect(actual == expected, "\(mirror.text)")
        }
        try expectMirrored(["/to/a=1", "/to/b=1"])
        try etcdctl(source, "del", "/from/a")
        for key in ["/other", "/from/b", "/from/c"] { try etcdctl(source, "put", key, "2") }
        try expectMirrored(["/to/b=2", "/to/c=2"])
        try target.stop()
    }

    @Test("The hash that etcdctl shows changes with a put, but the hash of a past revision does not")
    func hashKVChangesWithPutButNotForPastRevision() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        try etcdctl(server, "put", "k", "1")
        let first = try etcdctl(server, "endpoint", "hashkv")
        #expect(first.hasPrefix("127.0.0.1:\(server.port), "))
        try etcdctl(server, "put", "k", "2")
        let now = try etcdctl(server, "endpoint", "hashkv")
        let then = try etcdctl(server, "endpoint", "hashkv", "--rev=2")
        #expect(now != first && then == first)
    }
}
