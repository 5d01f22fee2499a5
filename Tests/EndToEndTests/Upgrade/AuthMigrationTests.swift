import Foundation
import Testing

/// Users, roles and passwords on the way between etcd and etclite, as etcd's own client sees them.
@Suite(
    "Migration of users and roles", .blocking,
    .enabled(if: Program.isEtcd34("etcd") && Program.isInstalled("etcdctl"), "needs etcd 3.4 and etcdctl"))
struct AuthMigrationTests {
    private struct Client {
        let port: UInt16

        @discardableResult
        func run(_ command: String, as user: String? = nil) throws -> Run {
            let options = ["--endpoints", "127.0.0.1:\(port)", "--command-timeout", "60s", "--dial-timeout", "60s"]
            return try Run(
                "etcdctl",
                options + (user.map { ["--user", $0] } ?? []) + command.split(separator: " ").map(String.init),
                environment: ["ETCDCTL_API": "3"])
        }

        func require(_ commands: String..., as user: String? = nil) throws {
            for command in commands {
                let run = try run(command, as: user)
                guard run.termination == .exit(0) else { throw Failure("\(command): \(run.text)") }
            }
        }

        /// Ends with requests that are rejected, which etcd logs like any other.
        func setUp() throws {
            try require(
                "user add root:r", "user grant-role root root", "user add app:p\u{e4}ss", "user add cert --no-password",
                "user add gone:g", "role add app", "role grant-permission app readwrite /app/ --prefix",
                "role grant-permission app read /shared", "role grant-permission app read /secret",
                "user grant-role app app",
                "put /secret s", "put /app/a 1", "put /app/a 2", "del /app/a", "put /app/b 1", "compact 3",
                "auth enable")
            try require("role revoke-permission app /secret", "user delete gone", as: "root:r")
            try require("put /app/c 1", as: "app:p\u{e4}ss")
            for command in ["put /secret stolen", "auth disable", "user grant-role app root"] {
                try run(command, as: "app:p\u{e4}ss")
            }
        }

        /// Checks the state after `setUp`.
        func verify(sourceLocation: SourceLocation = #_sourceLocation) throws {
            let root = "root:r"
            let app = "app:p\u{e4}ss"
            let cases: [(command: String, user: String?, expected: String)] = [
                ("get /secret", nil, "user name is empty"), ("get /secret", app, "permission denied"),
                ("get /secret", root, "/secret\ns\n"), ("get /app/c", app, "/app/c\n1\n"),
                ("put /shared x", app, "permission denied"), ("get /app/c", "app:wrong", "authentication failed"),
                ("get /app/c", "gone:g", "authentication failed"), ("get /app/c", "cert:x", "authentication failed"),
                ("user list", root, "app\ncert\nroot\n"), ("user get app", root, "Roles: app\n"),
                ("get /app/a --rev 3", app, "/app/a\n1\n"), ("get /app/a --rev 2", app, "has been compacted"),
                ("get /app/ --prefix --keys-only -w fields", app, "\"Revision\" : 7\n"),
            ]
            for (command, user, expected) in cases {
                let text = try run(command, as: user).text
                #expect(
                    text.contains(expected), "\(command) as \(user ?? "nobody"): \(text)",
                    sourceLocation: sourceLocation)
            }
        }
    }

    private static func start(_ etcd: ManualMember) throws {
        try etcd.spawn(
            bootstrapFlags: ["--enable-v2", "--bcrypt-cost", "4", "--initial-cluster", "etcd=\(etcd.peerURL)"],
            program: "etcd")
        try etcd.awaitReady()
    }

    private static func stop(_ etcd: ManualMember) throws {
        etcd.child?.send(SIGTERM)
        _ = try etcd.awaitTermination()
    }

    @Test("Authentication survives an import, also if it is only in etcd's WAL", arguments: [false, true])
    func usersAreImported(isOnlyInWAL: Bool) throws {
        let testDir = try TestDirectory()
        let etcd = try ManualMember("etcd", in: testDir)
        try Self.start(etcd)
        try Self.stop(etcd)
        let database = etcd.directory + "/member/snap/db"
        let empty = try Files.read(database)
        try Self.start(etcd)
        try Client(port: etcd.port).setUp()
        try Self.stop(etcd)
        if isOnlyInWAL { try Files.write(empty, to: database) }

        let run = try Program.etcliteutl("restore", etcd.directory, "--data-dir", testDir("new"))
        #expect(run.succeeded, "\(run.text)")
        let server = try Server(testDir("new"))
        try Client(port: server.port).verify()
        #expect(try Program.etcliteutl("check", testDir("new")).succeeded)
    }

    @Test("etcd restores what etcdctl saves from --snapshot-format etcd, and so does etclite")
    func savedSnapshotIsRestoredByBoth() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("here"), flags: ["--snapshot-format", "etcd"])
        try server.client().put("/v2key", "1")
        let client = Client(port: server.port)
        try client.setUp()
        #expect(
            try client.run("snapshot save \(testDir("denied.db"))", as: "app:p\u{e4}ss").text.contains(
                "permission denied"))
        try client.require("snapshot save \(testDir("saved.db"))", as: "root:r")
        #expect(eventually { server.log.contains("the v2 keys are not included") }, "\(server.log)")
        let overJSON = try Run(
            Program.client,
            ["--endpoints", "127.0.0.1:\(server.port)", "--user", "root:r", "snapshot", "save", testDir("json.db")],
            environment: ["ETCDCTL_API": "3"])
        #expect(try Files.read(testDir("json.db")) == Files.read(testDir("saved.db")), "\(overJSON.text)")

        let etcd = try ManualMember("etcd", in: testDir)
        try client.require(
            "snapshot status \(testDir("saved.db"))",
            "snapshot restore \(testDir("saved.db")) --data-dir \(etcd.directory) --name etcd "
                + "--initial-cluster etcd=\(etcd.peerURL) --initial-advertise-peer-urls \(etcd.peerURL)")
        try Self.start(etcd)
        try Client(port: etcd.port).verify()

        #expect(
            try Program.etcliteutl("restore", testDir("saved.db"), "--bump-revision=0", "--data-dir", testDir("back"))
                .succeeded)
        let restored = try Server(testDir("back"))
        try Client(port: restored.port).verify()
    }

    @Test("The v2 users, roles and switch are imported")
    func v2UsersAreImported() throws {
        let testDir = try TestDirectory()
        let etcd = try ManualMember("etcd", in: testDir)
        try Self.start(etcd)
        for (path, json) in [
            ("users/root", #"{"user":"root","password":"r"}"#),
            ("roles/app", #"{"role":"app","permissions":{"kv":{"read":["/app/*"],"write":["/app/*"]}}}"#),
            ("roles/guest", #"{"role":"guest","permissions":{"kv":{"read":["/public"]}}}"#),
            ("users/app", #"{"user":"app","password":"p","roles":["app"]}"#), ("enable", ""),
        ] {
            let response = try etcd.client().request("PUT", "/v2/auth/\(path)", json: json)
            #expect(response.isSuccess, "\(path): \(response.text)")
        }
        try Self.stop(etcd)
        #expect(try Program.etcliteutl("restore", etcd.directory, "--data-dir", testDir("new")).succeeded)
        let export = ["export", testDir("new"), testDir("open.db")]
        #expect(try Run(Program.offlineTool, export).text.contains("--without-auth") && !Files.exists(export[2]))
        #expect(try Run(Program.offlineTool, export + ["--without-auth"]).succeeded)
        let server = try Server(testDir("new"))
        let client = server.client()
        #expect(try client.get("/public").status == 404 && client.get("/app/a").status == 401)
        for (user, key, status) in [
            ("app:p", "/app/a", 201), ("app:p", "/b", 401), ("app:x", "/app/a", 401), ("root:r", "/b", 201),
        ] {
            client.user = user
            #expect(try client.request("PUT", "/v2/keys\(key)", ["value": "1"]).status == status, "\(user) \(key)")
        }
    }
}
