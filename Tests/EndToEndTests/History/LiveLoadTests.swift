import Foundation
import Testing

@Suite("etclitectl du and top", .blocking)
struct LiveLoadTests {
    @Test func usageSumsKeysAndValuesByPrefix() throws {
        let member = try RevertFixture()
        // `/a-b` sorts between `/a` and `/a/s`, so the nodes of one v2 group are not adjacent in their table.
        let values = ["/a/1": String(repeating: "é", count: 500), "/a/s/2": "xy", "/a-b/3": "x", "/c": ""]
        try member.put(values)
        for (key, value) in values { try member.v2.put(key, value) }
        for api in [[], ["--v2"]] {
            func groups(_ arguments: String...) throws -> [String] {
                try InspectOutput(port: member.server.port, ["du"] + arguments + api).rows(
                    "groups", "prefix", "keys", "bytes")
            }
            #expect(try groups() == ["/a/ 2 1012", "/a-b/ 1 7", "/c 1 2"])
            #expect(try groups("/a/") == ["/a/1 1 1004", "/a/s/ 1 8"])
            #expect(try groups("/", "--depth", "2") == ["/a/1 1 1004", "/a/s/ 1 8", "/a-b/3 1 7", "/c 1 2"])
            #expect(try groups("/none").isEmpty)
        }
        for api in ["v2", "v3"] {
            var cursors = [String]()
            var request = ["key": "AA==", "rangeEnd": "AA==", "limit": 1] as [String: Any]
            repeat {
                let json = String(decoding: try JSONSerialization.data(withJSONObject: request), as: UTF8.self)
                let page = try member.v2.request("POST", "/etclite/inspect/\(api)/usage", json: json)
                request["cursor"] = (try JSONSerialization.jsonObject(with: Data(page.body)) as? [String: Any])?["next"]
                if let cursor = request["cursor"] as? String { cursors.append(cursor) }
            } while request["cursor"] != nil && cursors.count < 10
            #expect(cursors.sorted() == values.keys.map(V3JSONClient.base64).sorted())
        }
    }

    @Test func topCountsTheReadsAndWritesOfAllMembers() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b"], in: testDir)
        try cluster.start()
        _ = try cluster.leader()
        let a = try cluster["a"]
        let b = try cluster["b"]
        // `top` learns the client URL of b from a, which may apply that entry later than b does.
        _ = try a.files()
        let reader = V3JSONClient(port: b.port)
        let writer = V3JSONClient(port: a.port)
        let v2 = b.client()
        let top = try Child(
            Program.client, ["top", "--endpoints", "127.0.0.1:\(a.port)", "--command-timeout", "60s", "--json"],
            output: testDir("top"))
        let hasGRPCClient = Program.isInstalled("etcdctl")
        while top.termination == nil {
            for number in 1...10 { _ = try reader.range("/hot/dir/sub/\(number)") }
            _ = try writer.put("/written/k", "12345")
            _ = try v2.get("/tree/k")
            if hasGRPCClient {
                _ = try Run(
                    "etcdctl", ["--endpoints", "127.0.0.1:\(a.port)", "get", "/grpc/k"],
                    environment: ["ETCDCTL_API": "3"])
            }
        }
        let first = #"{"milliseconds":3000,"members":2,"prefixes":[{"prefix":"/hot/dir/","api":"v3","reads":"#
        #expect(top.termination == .exit(0) && top.text.hasPrefix(first), "\(top.text)")
        let writes = try #require(
            top.text.firstMatch(of: /"\/written\/","api":"v3","reads":0,"writes":(\d+),"writtenBytes":(\d+)/))
        #expect(Int(writes.1).map { $0 * 5 } == Int(writes.2))
        #expect(top.text.contains(/"\/tree\/","api":"v2","reads":[1-9]/))
        #expect(top.text.contains(#""clients":[{"client":"127.0.0.1","api":"v3""#))
        #expect(top.text.contains(#""/grpc/""#) == hasGRPCClient)

        b.kill()
        let partial = try InspectOutput(port: a.port, ["top", "--duration", "10ms"])
        #expect(partial.run.succeeded && partial.run.text.contains("are missing"), "\(partial.run.text)")
    }
}
