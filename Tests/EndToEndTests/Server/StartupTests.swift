import Foundation
import Testing

/// Starting and stopping the real binary.
@Suite("Start-up and shutdown", .blocking)
struct StartupTests {
    /// Starts a server that must exit with code 1, and returns its last log message.
    private func startupError(_ directory: String, flags: [String] = [], port: UInt16? = nil) throws -> String {
        let server = try Server(spawning: directory, flags: flags, port: port)
        let termination = server.child.wait(seconds: 20)
        #expect(termination == .exit(1), "\(server.log)")
        return server.messages.last ?? ""
    }

    @Test(
        "Start-up and restart log the lines that scripts wait for, in etcd's order, and SIGTERM causes a clean shutdown"
    )
    func startupLogMatchesEtcdOrderAndSignalsStopCleanly() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: ["--name", "default"])
        let first = [
            "etcdmain: etcd Version:", "embed: name = default", "embed: data dir = \(testDir("data"))",
            "embed: listening for peers on 127.0.0.1:", "etcdserver: starting member", "became leader at term",
            "elected leader", "enabled capabilities for version 3.7",
            "etcdserver: published {Name:default ClientURLs:[http://127.0.0.1:\(server.port)]} to cluster",
            "embed: ready to serve client requests",
            "embed: serving insecure client requests on 127.0.0.1:\(server.port)",
        ]
        expect(server, logged: first)
        // The initial membership is applied concurrently with the election, so its order is checked separately.
        expect(
            server,
            logged: ["etcdserver: starting member", "etcdserver/membership: added member", "enabled capabilities"])
        #expect(try server.client().put("/a", "1").isSuccess)
        #expect(try server.stop() == .signal(SIGTERM))
        expect(server, logged: ["received terminated signal, shutting down...", "closing etcd server"])
        #expect(server.messages.last?.hasPrefix("embed: closed etcd server") == true)
        #expect(try Files.read(server.directory + "/member/lock").isEmpty)

        // Bootstrap flags are ignored on a restart. Other flags take effect.
        try server.restart(moreFlags: [
            "--name", "renamed", "--initial-cluster-token", "other", "--initial-cluster", "renamed=http://127.0.0.1:1",
        ])
        expect(
            server,
            logged: [
                "already initialized as member before", "etcdserver: restarting member",
                "set the cluster version to 3.7 from store",
                "enabled capabilities for version 3.7", "published {Name:renamed",
                "ready to serve client requests",
            ])
        #expect(try server.client().get("/a").decodeBody().node?.value == "1")
        #expect(try server.client().request("GET", "/v2/members").text.contains("\"name\":\"renamed\""))
        server.child.send(SIGINT)
        #expect(server.child.wait(seconds: 20) == .signal(SIGINT))
        let check = try Program.etcliteutl("check", server.directory)
        #expect(check.succeeded && !check.text.contains("not in the state database"), "\(check.text)")
    }

    /// Expects the messages in this order. A separate thread writes the log, so lines may appear slightly after their
    /// events.
    private func expect(_ server: Server, logged expected: [String]) {
        func missing() -> String? {
            var rest = server.messages[...]
            for line in expected {
                guard let index = rest.firstIndex(where: { $0.contains(line) }) else { return line }
                rest = rest[(index + 1)...]
            }
            return nil
        }
        _ = eventually(within: 5) { missing() == nil }
        if let line = missing() {
            Issue.record("\(line): missing, or out of order, in\n\(server.messages.joined(separator: "\n"))")
        }
    }

    @Test("A shutdown under load responds to or disconnects every client, and loses no write")
    func shutdownUnderLoadLosesNothing() throws {
        let testDir = try TestDirectory()
        let ledger = Ledger()
        let server = try Server(testDir("data"))
        for round in 1...3 {
            let load = Load(on: server.port, ledger, .init(toleratesRejections: true, round: round))
            let watcher = server.client()
            #expect(try watcher.watch("/none", "recursive=true").status == 200)
            usleep(300_000)
            #expect(try server.stop() == .signal(SIGTERM))
            try load.stop()
            #expect((try? watcher.nextEvent()) == nil)
            try server.restart()
            try ledger.expectNoViolations(on: server)
        }
    }

    @Test("A second process on the same directory exits immediately and names the first, which keeps running")
    func secondProcessOnDirectoryExitsAndNamesFirst() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let start = monotonicSeconds
        let message = try startupError(testDir("data") + "/")
        #expect(monotonicSeconds - start < 3)
        #expect(message.contains("is in use by process \(server.child.pid);"), "\(message)")
        #expect(try server.client().put("/a", "1").isSuccess)
    }

    @Test("A port in use is detected before any data is written")
    func portInUseFailsBeforeDataIsWritten() throws {
        let testDir = try TestDirectory()
        let port = try Ports.free()
        let occupied = try Socket(listeningOn: port)
        defer { occupied.close() }
        let message = try startupError(testDir("data"), port: port)
        #expect(message.contains("listen tcp 127.0.0.1:\(port): bind: address already in use"), "\(message)")
        #expect(!Files.exists(testDir("data")))
    }

    @Test("An etcd data directory is rejected and left unchanged")
    func etcdDirectoryIsRejectedUnchanged() throws {
        let testDir = try TestDirectory()
        for subdirectory in ["snap", "wal"] {
            try FileManager.default.createDirectory(
                atPath: testDir("etcd/member/\(subdirectory)"), withIntermediateDirectories: true)
        }
        try Files.write([1], to: testDir("etcd/member/wal/0.wal"))
        let message = try startupError(testDir("etcd"))
        #expect(
            message.contains("holds files of etcd (member/wal, member/snap)") && message.contains("--data-dir"),
            "\(message)")
        #expect(Files.names(testDir("etcd/member")) == ["snap", "wal"])
    }

    @Test("A path that is not a directory or is not writable is rejected with an explanation")
    func unusableDataDirectoryIsRejected() throws {
        let testDir = try TestDirectory()
        try Files.write([1], to: testDir("file"))
        #expect(try startupError(testDir("file")).contains(testDir("file")))

        // Root ignores permissions, so it needs a read-only file system.
        try FileManager.default.createDirectory(atPath: testDir("ro"), withIntermediateDirectories: true)
        guard geteuid() != 0 else {
            let mount = try Run("mount", ["-t", "tmpfs", "-o", "ro,size=1m", "tmpfs", testDir("ro")])
            guard mount.succeeded else { try Test.cancel("needs permission to mount") }
            defer { _ = try? Run("umount", ["-l", testDir("ro")]) }
            let message = try startupError(testDir("ro"))
            #expect(message.contains(testDir("ro")) && message.contains("read-only file system"), "\(message)")
            return
        }
        chmod(testDir("ro"), 0o500)
        let message = try startupError(testDir("ro"))
        #expect(message.contains(testDir("ro")) && message.contains("permission denied"), "\(message)")
    }

    @Test(
        "A file with a newer schema is rejected, with its name and migration number", arguments: ["log.db", "tree.db"])
    func newerSchemaIsRejected(file: String) throws {
        let testDir = try TestDirectory()
        let (directory, ledger) = try Sample.short().copy(to: testDir("data"))
        let path = directory + "/member/" + file
        try ExternalEdit.run("insert into schema_migrations values (99, 'from the future', '')", on: path)
        let message = try startupError(directory)
        #expect(message.contains(path) && message.contains("99"), "\(message)")
        try ExternalEdit.run("delete from schema_migrations where number = 99", on: path)
        let server = try Server(directory)
        try ledger.expectNoViolations(on: server)
    }

    @Test("A missing tree.db is rebuilt from the log, but a missing log.db is an error")
    func missingStateDatabaseIsRebuiltButMissingLogIsFatal() throws {
        let testDir = try TestDirectory()
        let (directory, ledger) = try Sample.short().copy(to: testDir("data"))
        for name in Files.names(directory + "/member") where name.hasPrefix("tree.db") {
            Files.remove(directory + "/member/" + name)
        }
        let server = try Server(directory)
        try ledger.expectNoViolations(on: server)
        #expect(eventually { server.log.contains("tree.db was missing; rebuilding it from the log") })
        try server.stop()
        for name in Files.names(directory + "/member") where name.hasPrefix("log.db") {
            Files.remove(directory + "/member/" + name)
        }
        let message = try startupError(directory)
        #expect(message.contains("log.db") && message.contains("restore a backup"), "\(message)")
    }

    @Test(
        "A new data directory is accessible only to its owner, and an existing one keeps its permissions with a warning"
    )
    func newDirectoryIsPrivateAndExistingModeIsKept() throws {
        func mode(_ path: String) throws -> Int? {
            try FileManager.default.attributesOfItem(atPath: path)[.posixPermissions] as? Int
        }
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        #expect(try mode(server.directory) == 0o700 && mode(server.directory + "/member") == 0o700)
        #expect(!server.log.contains("check file permission"))
        try server.stop()
        chmod(server.directory, 0o750)
        try server.restart()
        #expect(try mode(server.directory) == 0o750 && mode(server.directory + "/member") == 0o700)
        #expect(
            eventually {
                server.log.contains(
                    "check file permission: directory \"\(server.directory)\" exist, but the permission is \"drwxr-x---\""
                )
            })
    }
}
