import Foundation
import Testing

/// Runs `tools/install` and `tools/package` on the programs under test, and verifies the systemd units.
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
        let (plain, named) = (testDir("plain"), testDir("named"))
        #expect(try Self.install(["--prefix", plain]).succeeded)
        for _ in 1...2 {
            let run = try Self.install(["--prefix", named, "--etcd-names"])
            #expect(run.succeeded && run.text.contains("etcd, etcdctl and etcdutl"), "\(run.text)")
        }
        #expect(Files.names(plain + "/bin") == ["etclite", "etclitectl", "etcliteutl"])
        #expect(try FileManager.default.destinationOfSymbolicLink(atPath: plain + "/bin/etcliteutl") == "etclite")
        #expect(Files.names(named + "/bin") == ["etcd", "etcdctl", "etcdutl", "etclite", "etclitectl", "etcliteutl"])
        #expect(Files.names(named + "/share/man/man1") == ["etcdctl.1.gz", "etcdutl.1.gz", "etclitectl.1.gz", "etcliteutl.1.gz"])
        #expect(Files.names(named + "/share/man/man8") == ["etcd.8.gz", "etclite.8.gz"])
        #expect(Files.names(plain + "/share/bash-completion/completions") == ["etclite", "etclitectl", "etcliteutl"])
        let version = try Run(named + "/bin/etcd", ["--version"])
        #expect(version.succeeded && version.text.hasPrefix("etcd Version: "))
        let wrong = try Self.install(["--nosuch"])
        #expect(wrong.termination == .exit(2) && wrong.text.contains("--nosuch"))
    }

    @Test(
        "The package has the expected contents, and a member starts from it with the command of its systemd unit",
        .enabled(
            if: hasShell && Program.isInstalled("dpkg-deb") && Program.isInstalled("strip"), "needs bash, dpkg-deb and strip"))
    func packageIsCompleteAndStartsServer() throws {
        let testDir = try TestDirectory()
        let quick = ["DPKG_DEB_COMPRESSOR_TYPE": "gzip", "DPKG_DEB_COMPRESSOR_LEVEL": "1", "ETCLITE_PACKAGE_LOCAL": "yes"]
        let run = try Run(
            "/bin/bash", [Self.root + "/tools/package", "--bin", Self.bin, "--output", testDir.path, "--etcd-names"],
            environment: quick,
            seconds: 300)
        #expect(run.succeeded, "\(run.text)")
        let file = try #require(Files.names(testDir.path).first { $0.hasPrefix("etclite_") && $0.hasSuffix(".deb") })
        let control = try Run("dpkg-deb", ["--field", testDir(file)]).text
        for line in [
            "Package: etclite\n", "Depends: libc6 (>= ", "libsqlite3-0 (>= ", "libzstd1 (>= ",
            "Conflicts: etcd, etcd-server, etcd-client\n",
        ] {
            #expect(control.contains(line), "\(control)")
        }
        let libraries = try Run("ldd", [Program.server]).text
        #expect(libraries.contains("libsqlite3") && !libraries.contains("FoundationICU"), "\(libraries)")
        let image = testDir("image")
        #expect(try Run("dpkg-deb", ["--raw-extract", testDir(file), image]).succeeded)
        for path in [
            "usr/bin/etclite", "usr/bin/etcd", "usr/bin/etcdctl", "usr/bin/etcdutl", "usr/share/man/man8/etclite.8.gz",
            "usr/lib/sysusers.d/etclite.conf",
            "etc/etclite/etclite.yml", "usr/share/doc/etclite/copyright", "DEBIAN/postinst", "DEBIAN/md5sums",
        ] { #expect(Files.exists(image + "/" + path), "\(path)") }
        for script in ["postinst", "prerm", "postrm"] {
            #expect(try Run("/bin/sh", ["-n", image + "/DEBIAN/" + script]).succeeded)
        }

        // Run the unit's command with this test's directories.
        let unit = String(decoding: try Files.read(image + "/usr/lib/systemd/system/etclite.service"), as: UTF8.self)
        let command = try #require(unit.firstMatch(of: /\nExecStart=(.*)\n/)).1.split(separator: " ").map(String.init)
        #expect(command == ["/usr/bin/etclite", "--config-file", "/etc/etclite/etclite.yml"])
        let configuration = String(decoding: try Files.read(image + "/etc/etclite/etclite.yml"), as: UTF8.self)
        let port = try Ports.free()
        let peer = try Ports.free()
        let url = "http://127.0.0.1:\(port)"
        let urls = "listen-client-urls: \(url)\nadvertise-client-urls: \(url)\nlisten-peer-urls: http://127.0.0.1:\(peer)\n"
        try Files.write(
            Array((configuration.replacing("/var/lib/etclite", with: testDir("data")) + urls).utf8), to: testDir("etclite.yml"))
        let server = try Child(image + command[0], ["--config-file", testDir("etclite.yml")], output: testDir("log"))
        #expect(
            eventually(within: Server.startSeconds) { server.text.contains("ready to serve client requests") }, "\(server.text)")
        #expect(!server.text.contains("unknown key"), "\(server.text)")
        // A slow sync of the log can outlast the 2 s for which a v2 command waits by default.
        let patience = ["--timeout", "60s", "--total-timeout", "60s"]
        let written = try Run(image + "/usr/bin/etcdctl", patience + ["--endpoints", url, "set", "/k", "v"])
        #expect(written.text == "v\n")
        #expect(Files.exists(testDir("data") + "/member/log.db"))
        server.kill()
    }

    @Test("Every key in the example configuration is valid, including those that are commented out")
    func exampleConfigurationHasOnlyKnownKeys() throws {
        let testDir = try TestDirectory()
        let text = String(decoding: try Files.read(Self.root + "/tools/packaging/etclite.yml"), as: UTF8.self)
        let all = text.split(separator: "\n").map { line in
            line.firstMatch(of: /^#([a-z-]+: .*)$/).map { String($0.1) } ?? String(line)
        }
        let url = "http://127.0.0.1:\(try Ports.free())"
        let lines =
            all.filter { !$0.contains("192.168.") } + [
                "listen-peer-urls: http://127.0.0.1:\(try Ports.free())", "initial-cluster: node-1=http://localhost:2380",
                "listen-client-urls: \(url)", "advertise-client-urls: \(url)",
            ]
        try Files.write(
            Array(lines.joined(separator: "\n").replacing("/var/lib/etclite", with: testDir("data")).utf8), to: testDir("all.yml")
        )
        let server = try Child(Program.server, ["--config-file", testDir("all.yml")], output: testDir("log"))
        #expect(
            eventually(within: Server.startSeconds) { server.text.contains("ready to serve client requests") }, "\(server.text)")
        #expect(!server.text.contains("unknown key") && server.text.contains("name = node-1"), "\(server.text)")
        server.kill()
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

    @Test(
        "systemd-analyze accepts the packaged unit and the tutorial's unit",
        .enabled(if: hasShell && Program.isInstalled("systemd-analyze"), "needs systemd-analyze"))
    func systemdAcceptsPackagedAndTutorialUnits() throws {
        let testDir = try TestDirectory()
        let image = testDir("image")
        for (prefix, names) in [("/usr", []), ("/usr/local", ["--etcd-names"])] {
            #expect(try Self.install(["--prefix", image + prefix] + names).succeeded)
        }
        try FileManager.default.createDirectory(atPath: image + "/etc/systemd/system", withIntermediateDirectories: true)
        try FileManager.default.createDirectory(atPath: image + "/bin", withIntermediateDirectories: true)
        // systemd-analyze looks for the units' executables inside the image.
        try Files.copy(URL(fileURLWithPath: "/bin/sh").resolvingSymlinksInPath().path, to: image + "/bin/sh")
        // Standard targets that the units depend on.
        for unit in ["network-online.target", "multi-user.target", "sysinit.target", "basic.target", "shutdown.target"] {
            try Files.write(Array("[Unit]\nDescription=\(unit)\n".utf8), to: image + "/etc/systemd/system/" + unit)
        }
        try Files.copy(Self.root + "/tools/packaging/etclite.service", to: image + "/etc/systemd/system/etclite.service")
        try Files.write(Array(Self.tutorialUnit.utf8), to: image + "/etc/systemd/system/etcd.service")
        for unit in ["etclite.service", "etcd.service"] {
            let run = try Run("systemd-analyze", ["verify", "--man=no", "--root=" + image, "/etc/systemd/system/" + unit])
            #expect(run.succeeded && run.text.isEmpty, "\(unit): \(run.text)")
        }
        let security = try Run(
            "systemd-analyze",
            ["security", "--offline=true", "--threshold=25", "--no-pager", Self.root + "/tools/packaging/etclite.service"])
        #expect(security.succeeded, "\(security.text)")
    }

    @Test("The program name and flags of the tutorial's unit start a cluster that serves clients")
    func tutorialUnitFlagsStartCluster() throws {
        let testDir = try TestDirectory()
        try FileManager.default.createSymbolicLink(atPath: testDir("etcd"), withDestinationPath: Program.server)
        let line = try #require(Self.tutorialUnit.replacing(" \\\n", with: " ").firstMatch(of: /ExecStart=\S+ (.*)\n/)).1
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
                            : word.contains("node-2=") ? word : word.replacing("192.168.0.10:", with: "192.168.0.1\(number - 1):")
                )
            }
            nodes.append(try Child(testDir("etcd"), flags, output: testDir("log\(number)")))
        }
        for node in nodes {
            #expect(
                eventually(within: Server.startSeconds) { node.text.contains("ready to serve client requests") }, "\(node.text)")
        }
        for node in nodes { node.kill() }
    }
}
