import Foundation
import Testing

/// v2 users and roles on a running server and cluster, across crashes, backups and replication.
@Suite("Users and roles", .blocking)
struct UsersAndRolesTests {
    private static let secret = "a-password-that-nobody-should-find"

    /// Creates root, a role for `/app/*`, the user alice with that role, and a guest role without permissions, then
    /// enables auth.
    private func enableAuth(_ client: HTTPClient) throws {
        func send(_ path: String, _ json: String) throws {
            let response = try client.request("PUT", "/v2/auth/" + path, json: json)
            #expect(response.status == 200 || response.status == 201, "\(path): \(response.status) \(response.text)")
        }
        try send("users/root", #"{"user":"root","password":"\#(Self.secret)"}"#)
        try send("roles/app", #"{"role":"app","permissions":{"kv":{"read":["/app/*"],"write":["/app/*"]}}}"#)
        try send("users/alice", #"{"user":"alice","password":"\#(Self.secret)-2","roles":["app"]}"#)
        try send("roles/guest", #"{"role":"guest"}"#)
        try send("enable", "")
    }

    private func alice(_ client: HTTPClient) -> HTTPClient {
        client.user = "alice:\(Self.secret)-2"
        return client
    }

    private func root(_ client: HTTPClient) -> HTTPClient {
        client.user = "root:\(Self.secret)"
        return client
    }

    @Test(
        "Users and roles survive kill -9, backup, restore and replay, and no password is stored or logged in plain text"
    )
    func authSurvivesCrashBackupAndReplayWithoutLeakingPasswords() throws {
        let testDir = try TestDirectory()
        let server = try Server(
            testDir("data"),
            flags: ["--log-level", "debug", "--log-format=text", "--warning-unary-request-duration=1ns"])
        try enableAuth(server.client())
        #expect(try alice(server.client()).put("/app/a", "1").status == 201)
        #expect(try alice(server.client()).put("/other", "1").status == 401)
        #expect(try server.client().get("/app/a").status == 401)
        server.kill()
        try server.restart()
        #expect(try server.client().get("/app/a").status == 401)
        #expect(try alice(server.client()).get("/app/a").status == 200)
        #expect(try server.client().request("GET", "/etclite/backup").status == 401)
        let backup = try root(server.client()).request("GET", "/etclite/backup")
        #expect(backup.status == 200)
        try Files.write(backup.body, to: testDir("backup.db"))
        let hot = ["backup", "--endpoints", "http://127.0.0.1:\(server.port)"]
        #expect(
            try Run(Program.offlineTool, hot + [testDir("none.db")]).text.contains(
                "the server returned 401 Unauthorized"))
        #expect(try Run(Program.offlineTool, hot + ["--user", "root:\(Self.secret)", testDir("flag.db")]).succeeded)
        let variable = try Run(
            Program.offlineTool, hot + [testDir("variable.db")],
            environment: ["ETCDCTL_USERNAME": "root:\(Self.secret)"])
        #expect(variable.succeeded, "\(variable.text)")
        #expect(try server.stop() == .signal(SIGTERM))

        let log = try Program.etcliteutl("log", server.directory, "--by", "alice")
        #expect(
            log.succeeded && log.text.contains("alice@127.0.0.1:") && log.text.contains("/app/a")
                && !log.text.contains("createUser"), "\(log.text)")
        #expect(try Program.etcliteutl("check", server.directory).succeeded)
        #expect(try Program.etcliteutl("replay", server.directory, "--into", testDir("again")).succeeded)
        #expect(try Program.etcliteutl("restore", testDir("backup.db"), "--data-dir", testDir("restored")).succeeded)
        for directory in ["again", "restored"] {
            let other = try Server(testDir(directory))
            #expect(try other.client().get("/app/a").status == 401, "\(directory)")
            #expect(try alice(other.client()).get("/app/a").status == 200, "\(directory)")
            #expect(try root(other.client()).request("GET", "/v2/auth/users").status == 200, "\(directory)")
        }

        let needle = Data(Self.secret.utf8)
        #expect(server.log.range(of: Self.secret) == nil)
        for file in FileManager.default.subpaths(atPath: testDir.path) ?? [] {
            guard let contents = FileManager.default.contents(atPath: testDir(file)) else { continue }
            #expect(contents.range(of: needle) == nil, "\(file)")
        }
    }

    @Test("All members enforce the same permissions, also after the leader fails")
    func allMembersEnforceSamePermissions() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        try cluster.start()
        let leader = try cluster.leader()
        let follower = try #require(cluster.followers(of: leader).first)
        try enableAuth(follower.client())
        for member in cluster.running {
            #expect(eventually { (try? member.client().get("/app").status) == 401 }, "\(member.name)")
            #expect(try alice(member.client()).put("/app/\(member.name)", "1").status == 201)
        }
        // The follower must have applied the writes above before the watch starts.
        #expect(try alice(follower.client()).get("/app/a?quorum=true").status == 200)
        let watcher = alice(follower.client())
        #expect(try watcher.watch("/app/", "recursive=true&stream=true").status == 200)
        leader.kill()
        _ = try cluster.leader()
        let revoke = try root(follower.client()).request(
            "PUT", "/v2/auth/roles/app", json: #"{"role":"app","revoke":{"kv":{"read":["/app/*"],"write":["/app/*"]}}}"#
        )
        #expect(revoke.status == 200, "\(revoke.text)")
        #expect(try watcher.nextEvent() == nil, "the watch must end when its permission is revoked")
        try leader.spawn()
        try leader.awaitReady()
        for member in cluster.running {
            #expect(eventually { (try? alice(member.client()).get("/app/a").status) == 401 }, "\(member.name)")
            #expect(try root(member.client()).put("/app/root", "1").isSuccess)
        }
    }
}
