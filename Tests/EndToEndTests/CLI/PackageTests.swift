import Foundation
import Testing

/// Runs `tools/install` and the example settings. The Debian package has its test in `tools/release-tests/package`.
@Suite("Installation and packaging", .blocking)
struct PackageTests {
    private static let root = Repository.root
    private static let bin = URL(fileURLWithPath: Program.server).deletingLastPathComponent().path
    private static let hasShell = Program.isInstalled("bash") && Program.isInstalled("gzip")

    private static func install(_ arguments: [String]) throws -> Run {
        try Run("/bin/bash", [root + "/tools/install", "--bin", bin] + arguments)
    }

    @Test(
        "tools/install installs programs, manual pages and completions under the prefix, is idempotent, and can add etcd's names",
        .enabled(if: hasShell, "needs bash and gzip"))
    func installIsIdempotentAndSupportsEtcdNames() throws {
        let testDir = try TestDirectory()
        let plain = testDir("plain")
        let named = testDir("named")
        #expect(try Self.install(["--prefix", plain]).succeeded)
        for _ in 1...2 {
            let run = try Self.install(["--prefix", named, "--etcd-names"])
            #expect(run.succeeded && run.text.contains("etcd, etcdctl and etcdutl"), "\(run.text)")
        }
        #expect(Files.names(plain + "/bin") == ["etclite", "etclitectl", "etcliteutl"])
        #expect(try FileManager.default.destinationOfSymbolicLink(atPath: plain + "/bin/etcliteutl") == "etclite")
        #expect(Files.names(named + "/bin") == ["etcd", "etcdctl", "etcdutl", "etclite", "etclitectl", "etcliteutl"])
        #expect(
            Files.names(named + "/share/man/man1") == [
                "etcdctl.1.gz", "etcdutl.1.gz", "etclitectl.1.gz", "etcliteutl.1.gz",
            ])
        #expect(Files.names(named + "/share/man/man8") == ["etcd.8.gz", "etclite.8.gz"])
        #expect(Files.names(plain + "/share/bash-completion/completions") == ["etclite", "etclitectl", "etcliteutl"])
        let version = try Run(named + "/bin/etcd", ["--version"])
        #expect(version.succeeded && version.text.hasPrefix("etcd Version: "))
        let wrong = try Self.install(["--nosuch"])
        #expect(wrong.termination == .exit(2) && wrong.text.contains("--nosuch"))
    }

    @Test func programDoesNotLinkICU() throws {
        let libraries = try Run("ldd", [Program.server]).text
        #expect(libraries.contains("libsqlite3") && !libraries.contains("FoundationICU"), "\(libraries)")
    }

    /// `Tests/Guides` runs the configuration of that page.
    @Test func exampleConfigurationIsThatOfTheProductionGuide() throws {
        func text(_ path: String) throws -> String { String(decoding: try Files.read(Self.root + path), as: UTF8.self) }
        let guide = try #require(text("/docs/production.md").firstMatch(of: /```yaml\n([^`]*)```/)).1
        let example = try text("/tools/packaging/etclite.yml").split(separator: "\n")
            .filter { $0.firstMatch(of: /^# [A-Za-z]/) == nil }.map { $0.trimmingPrefix("#") }
        let optional = ["history-retention: 24h", "archive-dir: /mnt/archive", "log-level: info", "log-format: text"]
        #expect(
            example.map(String.init).sorted() == (guide.split(separator: "\n").map(String.init) + optional).sorted())
    }

    /// The unit of the first node, as given in a published etcd tutorial.
    private static let tutorialUnit = """
        [Unit]
        Description=etcd
        Documentation=https://github.com/coreos

        [Service]
        Type=notify
        ExecStart=/usr/local/bin/etcd \\
          --name node-1 \\
          --data-dir /var/lib/etcd \\
          --initial-advertise-peer-urls http://192.168.0.10:2380 \\
          --listen-peer-urls http://192.168.0.10:2380 \\
          --listen-client-urls http://192.168.0.10:2379,http://127.0.0.1:2379 \\
          --advertise-client-urls http://192.168.0.10:2379 \\
          --initial-cluster-token etcd-cluster-1 \\
          --initial-cluster node-1=http://192.168.0.10:2380,node-2=http://192.168.0.11:2380,node-3=http://192.168.0.12:2380 \\
          --initial-cluster-state new
        Restart=on-failure
        RestartSec=5

        [Install]
        WantedBy=multi-user.target

        """

    @Test("The program name and flags of the tutorial's unit start a cluster that serves clients")
    func tutorialUnitFlagsStartCluster() throws {
        let testDir = try TestDirectory()
        try FileManager.default.createSymbolicLink(atPath: testDir("etcd"), withDestinationPath: Program.server)
        let line = try #require(Self.tutorialUnit.replacing(" \\\n", with: " ").firstMatch(of: /ExecStart=\S+ (.*)\n/))
            .1
        // Run the three nodes on one host instead of three.
        var ports: [String: UInt16] = [:]
        func local(_ text: String) throws -> String {
            var text = text
            for match in text.matches(of: /192\.168\.0\.1\d:23\d\d/).map({ String($0.0) }) {
                if ports[match] == nil { ports[match] = try Ports.free() }
                text = text.replacing(match, with: "127.0.0.1:\(ports[match] ?? 0)")
            }
            return text.replacing(",http://127.0.0.1:2379", with: "")
        }
        var nodes: [Child] = []
        for number in 1...3 {
            let own = line.split(separator: " ").map(String.init)
            let flags = try own.map { word in
                try local(
                    word == "node-1"
                        ? "node-\(number)"
                        : word == "/var/lib/etcd"
                            ? testDir("data\(number)")
                            : word.contains("node-2=")
                                ? word : word.replacing("192.168.0.10:", with: "192.168.0.1\(number - 1):")
                )
            }
            nodes.append(try Child(testDir("etcd"), flags, output: testDir("log\(number)")))
        }
        for node in nodes {
            #expect(
                eventually(within: Server.startSeconds) { node.text.contains("ready to serve client requests") },
                "\(node.text)")
        }
        for node in nodes { node.kill() }
    }
}
