import Foundation
import Testing

private let hasEtcd34 =
    ["bash", "etcdctl", "etcd"].allSatisfy(Program.isInstalled) && Program.speaksV2("etcd")
    && ((try? Run("etcdctl", ["version"], environment: ["ETCDCTL_API": "3"]))?.text.contains("etcdctl version: 3.4.") ?? false)

/// `Clients/etcdctl-v3.txt`, typed into two clients on servers with the same past; and what of etcdctl cannot be compared so.
@Suite("The client with API 3", .blocking, .enabled(if: hasEtcd34, "needs bash, and etcd-client and etcd-server 3.4"))
struct EtcdctlV3Tests {
    /// What the lines call: the client on its server. `timeout` runs programs and knows no functions.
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

    private static func lines() throws -> [String] {
        let path = URL(fileURLWithPath: #filePath).deletingLastPathComponent().path + "/Clients/etcdctl-v3.txt"
        return String(decoding: try Files.read(path), as: UTF8.self).split(separator: "\n").map(String.init).filter { !$0.hasPrefix("#") }
    }

    /// A client, and a server of its own.
    private struct Side {
        let client: String
        let port: UInt16
        let server: Child

        /// - Parameter published: URLs that both sides name, so that ids and lists are the same.
        init(client: String, server program: String, _ directory: String, published: [String]) throws {
            self.client = client
            port = try Ports.free()
            let url = "http://127.0.0.1:\(port)"
            server = try Child(
                program,
                [
                    "--name", "m", "--data-dir", directory, "--listen-client-urls", url, "--advertise-client-urls", published[0],
                    "--listen-peer-urls", "http://127.0.0.1:\(try Ports.free())", "--initial-advertise-peer-urls", published[1],
                    "--initial-cluster", "m=\(published[1])",
                ], output: directory + ".log")
            let isReady = eventually(within: Server.startSeconds) {
                (try? Run(Program.client, ["--endpoints", url, "endpoint", "health"], environment: ["ETCDCTL_API": "3"]))?.isClean ?? false
            }
            guard isReady else { throw Failure("\(program) does not start: \(server.text)") }
        }

        /// What it printed, without the lines by which etcdctl tells of its attempts, and how it ended.
        func type(_ line: String) throws -> String {
            let run = try Run(
                "bash", ["-c", EtcdctlV3Tests.prelude + line],
                environment: ["CLIENT": client, "URL": "http://127.0.0.1:\(port)", "ETCDCTL_API": "3"])
            let text = run.text.split(separator: "\n", omittingEmptySubsequences: false).filter { !$0.hasPrefix("{\"level\"") }.joined(separator: "\n")
            // Ours says the version of an etcd that it stands for.
            return text.replacing("127.0.0.1:\(port)", with: "SERVER").replacing(/3\.\d\.\d+/, with: "VERSION") + "\(run.ending)"
        }
    }

    @Test("It prints what etcdctl prints of etcd, and ends as it does; on etcd and on a server of ours, where etcdctl does so too", arguments: ["etcd", Program.server])
    func sameAsEtcdctl(on server: String) throws {
        let place = try Workplace()
        // Help shows the name by which a program was called.
        try FileManager.default.createSymbolicLink(atPath: place("etcdctl"), withDestinationPath: Program.client)
        let published = ["http://127.0.0.1:\(try Ports.free())", "http://127.0.0.1:\(try Ports.free())"]
        let theirs = try Side(client: "etcdctl", server: "etcd", place("one"), published: published)
        var ours = [try Side(client: place("etcdctl"), server: server, place("other"), published: published)]
        if server == Program.server { ours.append(try Side(client: "etcdctl", server: server, place("third"), published: published)) }
        for line in try Self.lines() {
            let wanted = try theirs.type(line)
            for side in ours {
                let seen = try side.type(line)
                #expect(seen == wanted, "\(side.client): \(line)")
            }
        }
    }

    /// What etcdctl prints; it must end well.
    @discardableResult
    private func etcdctl(_ server: Server, _ words: String...) throws -> String {
        let flags = ["--endpoints=127.0.0.1:\(server.port)", "--dial-timeout=20s", "--command-timeout=30s"]
        let run = try Run("etcdctl", flags + words, environment: ["ETCDCTL_API": "3"])
        guard run.isClean else { throw Failure("etcdctl \(words): \(run.text)") }
        return run.text
    }

    @Test("What etcdctl saves of a server of ours is restored with its revisions, and compacted as after each restore")
    func snapshotSave() throws {
        let place = try Workplace()
        let server = try Server(place("data"))
        for value in ["old", "new"] { try etcdctl(server, "put", "/k", value) }
        try etcdctl(server, "snapshot", "save", place("backup.db"))
        let cluster = try LocalCluster(["a"], in: place)
        let member = try cluster["a"]
        let restore = try Run(
            Program.client,
            [
                "snapshot", "restore", place("backup.db"), "--name", "a", "--initial-cluster", "a=\(member.peerURL)",
                "--initial-advertise-peer-urls", member.peerURL, "--data-dir", member.directory,
            ], environment: ["ETCDCTL_API": "3"])
        try #require(restore.isClean, "\(restore.text)")
        try cluster.start()
        let client = RevisionClient(port: member.port)
        let now = try client.range("/").states
        #expect(now == [RevisionClient.State(key: "/k", value: "new", created: 2, modified: 3)])
        #expect(try client.call("kv/range", ["key": RevisionClient.bytes("/k"), "revision": "2"]) == nil)
    }

    @Test("etcdctl mirrors a prefix from one server of ours to another: what is there, and what comes and goes")
    func makeMirror() throws {
        let place = try Workplace()
        let (source, target) = (try Server(place("source")), try Server(place("target")))
        for key in ["/from/a", "/from/b", "/other"] { try etcdctl(source, "put", key, "1") }
        let mirror = try Child(
            "etcdctl",
            ["--endpoints=127.0.0.1:\(source.port)", "--dial-timeout=20s", "make-mirror", "--prefix=/from/", "--dest-prefix=/to/", "127.0.0.1:\(target.port)"],
            environment: ["ETCDCTL_API": "3"], output: place("mirror.log"))
        defer { mirror.kill() }
        let client = RevisionClient(port: target.port)
        func expectMirrored(_ wanted: [String]) throws {
            var seen: [String] = []
            _ = try eventually(within: 30) {
                seen = try client.range("/").states.map { "\($0.key)=\($0.value)" }
                return seen == wanted
            }
            #expect(seen == wanted, "\(mirror.text)")
        }
        try expectMirrored(["/to/a=1", "/to/b=1"])
        try etcdctl(source, "del", "/from/a")
        for key in ["/other", "/from/b", "/from/c"] { try etcdctl(source, "put", key, "2") }
        try expectMirrored(["/to/b=2", "/to/c=2"])
        try target.stop()
    }

    @Test("The hash that etcdctl shows changes with a put, and that of a past revision stays")
    func hashKV() throws {
        let place = try Workplace()
        let server = try Server(place("data"))
        try etcdctl(server, "put", "k", "1")
        let first = try etcdctl(server, "endpoint", "hashkv")
        #expect(first.hasPrefix("127.0.0.1:\(server.port), "))
        try etcdctl(server, "put", "k", "2")
        let (now, then) = (try etcdctl(server, "endpoint", "hashkv"), try etcdctl(server, "endpoint", "hashkv", "--rev=2"))
        #expect(now != first && then == first)
    }
}
