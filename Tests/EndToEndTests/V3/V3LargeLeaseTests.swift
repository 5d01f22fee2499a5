import Foundation
import TestSupport
import Testing

@Suite("Leases with many keys", .blocking)
struct V3LargeLeaseTests {
    private let keys = ["/a/", "/c/"].flatMap { prefix in (1000..<3500).map { prefix + "\($0)" } }

    private func fill(_ client: V3JSONClient) throws {
        _ = try #require(try client.call("lease/grant", ["ID": "7", "TTL": "3600"]))
        for start in stride(from: 0, to: keys.count, by: 100) {
            let puts = keys[start..<start + 100].map {
                ["request_put": ["key": V3JSONClient.base64($0), "lease": "7"]]
            }
            _ = try #require(try client.call("kv/txn", ["success": puts]))
        }
    }

    private func listedKeys(_ client: V3JSONClient) throws -> [String]? {
        try client.call("lease/timetolive", ["ID": "7", "keys": true])?["keys"] as? [String]
    }

    @Test func listedKeysReflectEveryAcknowledgedWrite() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let client = V3JSONClient(port: server.port)
        try fill(client)
        for detached in 1...3 {
            _ = try #require(try client.put(keys[detached - 1], "without a lease"))
            #expect(try listedKeys(client) == keys[detached...].map(V3JSONClient.base64))
        }
        try server.stop()
    }

    @Test func writesProceedWhileTheListingIsStuckInTheReadPool() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), environment: ["ETCLITE_FAILPOINT": "tree.read.scan:600000ms"])
        let client = V3JSONClient(port: server.port)
        try fill(client)
        #expect(try listedKeys(client) == nil)
        #expect(try V3JSONClient(port: server.port).put("/other", "v") != nil)
        withExtendedLifetime(server) {}
    }

    @Test(arguments: ["/0", "/b", "/d"])
    func oneKeyOutsideTheUsersRangesDeniesEveryUseOfTheLease(foreignKey: String) throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        try fill(V3JSONClient(port: server.port))
        func expect(_ lines: [String], as user: String?, denied: Bool = false) throws {
            for line in lines {
                let flags = [
                    "--endpoints=http://127.0.0.1:\(server.port)", "--dial-timeout=60s", "--command-timeout=60s",
                ]
                let words =
                    flags + (user.map { ["--user=\($0):pw"] } ?? []) + line.split(separator: " ").map(String.init)
                let run = try Run(Program.client, words, environment: ["ETCDCTL_API": "3"])
                #expect(
                    denied ? run.text.contains("permission denied") : run.termination == .exit(0),
                    "\(line): \(run.text)")
            }
        }
        let grants = ["/a/", "/c/"].map { "role grant-permission app readwrite \($0) --prefix" }
        try expect(
            ["user add root:pw", "user add app:pw", "role add app", "user grant-role app app"] + grants, as: nil)
        try expect(["put \(foreignKey) v --lease=7", "auth enable"], as: nil)
        let uses = [
            "put /a/x v --lease=7", "lease keep-alive --once 7", "lease list", "lease timetolive --keys 7",
            "lease revoke 7",
        ]
        try expect(uses, as: "app", denied: true)
        try expect(["put \(foreignKey) v"], as: "root")
        try expect(uses, as: "app")
    }
}
