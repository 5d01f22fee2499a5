import Foundation
import TestSupport
import Testing

@Suite("The read pool of a server", .blocking)
struct V3ReadPoolTests {
    static let failpoints = ["tree.read.scan"]

    private func threads(_ name: String, _ server: Server) -> Int {
        let tasks = "/proc/\(server.child.pid)/task"
        return ((try? FileManager.default.contentsOfDirectory(atPath: tasks)) ?? []).count {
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
        let server = try startWithStoredKeys(
            testDir, environment: ["ETCLITE_FAILPOINT": Self.failpoints[0] + ":600000ms"])
        defer { server.kill() }
        let port = server.port
        for _ in 1...2 { Thread.detachNewThread { _ = try? V3JSONClient(port: port, timeoutSeconds: 600).range("/") } }
        try #require(eventually { threads("range", server) > 1 })
        let client = V3JSONClient(port: port)
        #expect(try client.put("/a", "new") != nil)
        #expect(try get("/a", client) + get("/b", client) == ["new", "stored"])
    }

    @Test func shortHistoryArrivesInOneResponseEvenIfPartOfItIsNotFlushed() throws {
        let testDir = try TestDirectory()
        let server = try startWithStoredKeys(testDir, environment: ["ETCLITE_FAILPOINT": "tree.write.begin:600000ms"])
        defer { server.kill() }
        _ = try #require(try V3JSONClient(port: server.port).put("/a", "buffered"))
        let watcher = server.client()
        let key = V3JSONClient.base64("/a")
        try watcher.startStream("/v3/watch", json: #"{"create_request":{"key":"\#(key)","start_revision":"1"}}"#)
        var text = ""
        while !text.contains("events") || !text.hasSuffix("\n") { text += try #require(try watcher.nextChunk()) }
        let first = try #require(text.split(separator: "\n").first { $0.contains("events") })
        #expect(["stored", "buffered"].allSatisfy { first.contains(V3JSONClient.base64($0)) }, "\(text)")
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

    @Test("Prefetching changes no result, and each pool keeps one thread when the member is idle")
    func prefetchingIsInvisibleAndEndsWhenIdle() throws {
        let testDir = try TestDirectory()
        let server = try startWithStoredKeys(testDir, environment: ["ETCLITE_PREFETCH_WINDOW": "1"])
        let client = V3JSONClient(port: server.port)
        let v2 = server.client()
        #expect(try eventually { try client.put("/a", "new") != nil })
        _ = try v2.put("/k", "v2")
        #expect(try v2.files("/", "").files["/k"]?.value == "v2")
        #expect(try client.range("/").states.map(\.value) == ["new", "stored"])
        #expect(eventually(within: 60) { ["read", "range"].allSatisfy { threads($0, server) == 1 } })
    }
}
