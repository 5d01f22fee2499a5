import Foundation
import TestSupport
import Testing

@Suite("The read pool of a server", .blocking)
struct V3ReadPoolTests {
    static let failpoints = ["tree.read.scan"]

    private func hasThread(_ name: String, _ server: Server) -> Bool {
        let tasks = "/proc/\(server.child.pid)/task"
        return ((try? FileManager.default.contentsOfDirectory(atPath: tasks)) ?? []).contains {
            (try? String(contentsOfFile: "\(tasks)/\($0)/comm", encoding: .utf8)) == name + "\n"
        }
    }

    private func get(_ key: String, _ client: V3JSONClient) throws -> [String] {
        let found = try #require(try client.call("kv/range", ["key": V3JSONClient.base64(key)]))
        return (found["kvs"] as? [[String: Any]] ?? []).map { V3JSONClient.KeyState($0).value }
    }

    /// A restarted server, which has `/a` and `/b` only in its file.
    private func startWithStoredKeys(_ testDir: TestDirectory, environment: [String: String] = [:]) throws -> Server {
        let server = try Server(testDir("data"))
        for key in ["/a", "/b"] { _ = try #require(try V3JSONClient(port: server.port).put(key, "stored")) }
        try server.stop()
        try server.restart(environment: environment)
        return server
    }

    @Test func rangeThatWaitsForTheDiskDelaysNeitherPutsNorGets() throws {
        let testDir = try TestDirectory()
        let server = try startWithStoredKeys(testDir, environment: ["ETCLITE_FAILPOINT": Self.failpoints[0] + ":600000ms"])
        defer { server.kill() }
        let port = server.port
        Thread.detachNewThread { _ = try? V3JSONClient(port: port, timeoutSeconds: 600).range("/") }
        try #require(eventually { hasThread("range", server) })
        let client = V3JSONClient(port: port)
        #expect(try client.put("/a", "new") != nil)
        #expect(try get("/a", client) + get("/b", client) == ["new", "stored"])
    }

    @Test("Reads and watches that wait for the pool take no memory once their clients have left", arguments: [true, false])
    func abandonedScansAreFreed(isWatch: Bool) throws {
        let testDir = try TestDirectory()
        let server = try startWithStoredKeys(testDir, environment: ["ETCLITE_FAILPOINT": Self.failpoints[0] + ":600000ms"])
        defer { server.kill() }
        let client = server.client()
        let range = #""key":"\#(V3JSONClient.base64(String(repeating: "k", count: 1_000_000)))","range_end":"AA==""#
        let (path, json) =
            isWatch ? ("watch", #"{"create_request":{\#(range),"start_revision":"1"}}"#) : ("kv/range", "{\(range)}")
        let counter = isWatch ? "etcd_debugging_mvcc_watcher_total" : "etcd_mvcc_range_total"
        func abandon(_ count: Int) throws -> Double {
            for _ in 0..<count {
                let before = isWatch ? 0 : try #require(try client.metric(counter))
                let socket = try Socket(connectingTo: server.port, timeoutSeconds: 60)
                try socket.send(
                    Array("POST /v3/\(path) HTTP/1.1\r\nHost: x\r\nContent-Length: \(json.utf8.count)\r\n\r\n\(json)".utf8))
                try #require(try eventually { try client.metric(counter) == before + 1 })
                socket.close()
                try #require(try !isWatch || eventually { try client.metric(counter) == 0 })
            }
            return try #require(try client.metric("process_resident_memory_bytes"))
        }
        // The first ones occupy the pool.
        let before = try abandon(25)
        #expect(try abandon(80) - before < 40_000_000)
    }

    @Test("A thread of the pool does not open another file that has taken the place of tree.db")
    func readsUseTheOpenFileAfterItWasReplaced() throws {
        let testDir = try TestDirectory()
        let server = try startWithStoredKeys(testDir)
        defer { server.kill() }
        let path = testDir("data") + "/member/tree.db"
        try FileManager.default.moveItem(atPath: path, toPath: path + ".moved")
        try Data("not a database".utf8).write(to: URL(fileURLWithPath: path))
        let client = V3JSONClient(port: server.port)
        #expect(try get("/a", client) == ["stored"])
        #expect(try client.range("/").states.map(\.key) == ["/a", "/b"])
    }

    @Test("Prefetching changes no result, and the pool's threads end when the member is idle")
    func prefetchingIsInvisibleAndEndsWhenIdle() throws {
        let testDir = try TestDirectory()
        let server = try startWithStoredKeys(testDir, environment: ["ETCLITE_PREFETCH_BLOCKS": "0"])
        let (client, v2) = (V3JSONClient(port: server.port), server.client())
        #expect(try eventually { try client.put("/a", "new") != nil && hasThread("prefetch", server) })
        _ = try v2.put("/k", "v2")
        #expect(try v2.files("/", "").files["/k"]?.value == "v2")
        #expect(try client.range("/").states.map(\.value) == ["new", "stored"])
        #expect(eventually(within: 60) { !["prefetch", "read", "range"].contains { hasThread($0, server) } })
    }
}
