import Foundation
import TestSupport
import Testing

@Suite("Requests that wait for their turn", .blocking)
struct QueuedRequestTests {
    private static let oneWriteAtATime = ["--max-pending-proposals", "1"]
    private static let slowLog = "log.append.begin:200ms"
    private static let keys = (10..<55).map { "/k/\($0)" }
    private static let puts = keys.map { #"{"key":"\#(V3JSONClient.base64($0))"}"# }

    private func post(_ path: String, _ json: String, to server: Server, token: String? = nil) throws -> RawClient {
        let client = try RawClient(port: Int(server.port), seconds: 120)
        let fields =
            "Host: x\r\nContent-Length: \(json.utf8.count)\r\n" + (token.map { "Authorization: \($0)\r\n" } ?? "")
        client.send("POST /v3/\(path) HTTP/1.1\r\n\(fields)\r\n\(json)")
        return client
    }

    /// Returns when the server has admitted all requests.
    private func queue(_ method: String, _ bodies: [String], on server: Server, token: String? = nil) throws
        -> [RawClient]
    {
        let clients = try bodies.map { try post("kv/" + method.lowercased(), $0, to: server, token: token) }
        let isAdmitted = try eventually(within: 60) {
            try MetricsPage(port: server.port).values.contains { series, value in
                series.hasPrefix("grpc_server_msg_received_total") && series.contains("\"\(method)\"")
                    && Int(value) == bodies.count
            }
        }
        try #require(isAdmitted)
        return clients
    }

    private func keys(of responses: [String], containing text: String) -> [String] {
        zip(Self.keys, responses).filter { $1.contains(text) }.map(\.0)
    }

    @Test func writesOutlastTheRequestTimeoutWhileOthersAreApplied() throws {
        let testDir = try TestDirectory()
        let server = try Server(
            testDir("data"), flags: Self.oneWriteAtATime, environment: ["ETCLITE_FAILPOINT": Self.slowLog])
        let responses = try queue("Put", Self.puts, on: server).map { try $0.receiveResponse() }
        #expect(keys(of: responses, containing: "HTTP/1.1 200") == Self.keys)
    }

    @Test(arguments: [("Put", slowLog), ("Range", "tree.read.scan:600ms")])
    func permissionThatIsRevokedDuringTheWaitIsEnforced(method: String, failpoint: String) throws {
        let testDir = try TestDirectory()
        let server = try Server(
            testDir("data"), flags: Self.oneWriteAtATime, environment: ["ETCLITE_FAILPOINT": failpoint])
        let client = V3JSONClient(port: server.port)
        _ = try client.call("auth/role/add", ["name": "u"])
        _ = try client.call(
            "auth/role/grant", ["name": "u", "perm": ["permType": "READWRITE", "key": "Lw==", "range_end": "MA=="]])
        for name in ["root", "u"] {
            _ = try client.call("auth/user/add", ["name": name, "password": "p"])
            _ = try #require(try client.call("auth/user/grant", ["user": name, "role": name]))
        }
        _ = try client.call("auth/enable", [:])
        let tokens = try ["root", "u"].map {
            try #require(try client.call("auth/authenticate", ["name": $0, "password": "p"])?["token"] as? String)
        }
        func asRoot(_ path: String, _ json: String) throws -> String {
            try post(path, json, to: server, token: tokens[0]).receiveResponse()
        }
        let range = #"{"key":"Lw==","range_end":"MA=="}"#
        let waiting = try queue(
            method, method == "Put" ? Self.puts : Self.keys.map { _ in range }, on: server, token: tokens[1])
        try #require(try asRoot("auth/user/revoke", #"{"name":"u","role":"u"}"#).hasPrefix("HTTP/1.1 200"))
        let atRevocation = try asRoot("kv/range", range)
        let responses = try waiting.map { try $0.receiveResponse() }
        let served = keys(of: responses, containing: "HTTP/1.1 200")
        let denied = keys(of: responses, containing: "permission denied")
        #expect(!denied.isEmpty && served.count + denied.count == waiting.count)
        for stored in [atRevocation, try asRoot("kv/range", range)] where method == "Put" {
            #expect(Self.keys.filter { stored.contains(V3JSONClient.base64($0)) } == served)
        }
    }

    @Test func fullDiskAnswersAllWaitingWritesAndAppliesNoneThatItRejected() throws {
        let testDir = try TestDirectory()
        let disk = try FillingDisk(at: "log.db-wal", in: testDir)
        let environment = disk.environment.merging(["ETCLITE_FAILPOINT": Self.slowLog]) { $1 }
        let server = try Server(testDir("data"), flags: Self.oneWriteAtATime, environment: environment)
        let waiting = try queue("Put", Self.puts, on: server)
        try disk.arm()
        let responses = try waiting.map { try $0.receiveResponse() }
        let served = keys(of: responses, containing: "HTTP/1.1 200")
        let rejected = keys(of: responses, containing: "space exceeded")
        // Only the write that was being replicated has an unknown outcome.
        #expect(!rejected.isEmpty && served.count + rejected.count >= waiting.count - 1)
        disk.freeSpace()
        let client = V3JSONClient(port: server.port)
        try #require(try eventually(within: 60) { try client.put("/after", "1") != nil })
        let stored = Set(try client.range("/k/").states.map(\.key))
        #expect(stored.isSuperset(of: served) && stored.isDisjoint(with: rejected))
    }
}
