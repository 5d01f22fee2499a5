import Auth
import MVCC
import NIOCore
import TestSupport
import Testing

@testable import V3API

@Suite("JSON requests: limits and cancellation")
struct JSONLimitTests {
    private func post(_ server: APIServer, _ path: String, _ body: String) throws -> String {
        let client = try RawClient(port: server.port, seconds: 60)
        client.send(APIServer.request("POST", "/v3/" + path, form: body))
        return try client.receiveResponse()
    }

    @Test(arguments: ["kv/range", "watch", "auth/authenticate"])
    func anonymousLargeBodyIsRejectedUnparsed(path: String) throws {
        let server = try APIServer()
        try server.onLoop { replica in
            let root = Array("root".utf8)
            let setup: [V3AuthCommand] = [
                .addUser(root, password: nil), .addRole(root), .grantRole(root, to: root), .enable,
            ]
            for command in setup { replica.changeV3Auth(command, client: []) { _ in } }
        }
        // Parsing would report the syntax error instead.
        for body in [String(repeating: "x", count: 20_000), String(repeating: "]", count: 2000)] {
            #expect(try post(server, path, body).contains("etcdserver: user name is empty"))
        }
    }

    @Test func oversizedBodyIsRejectedUnparsed() throws {
        let server = try APIServer()
        #expect(try post(server, "kv/range", String(filledWith: "x", count: 5_000_000)).contains("larger than max"))
        let manyTokens = #"{"a":["# + String(repeating: "{},", count: 100_001) + "{}]}"
        #expect(try post(server, "watch", manyTokens).contains("request is too large"))
    }

    @Test func tokensInStringsAreNotCounted() {
        let text = ByteBuffer(string: #"{"a":"[[[[[[[[[[\",,,,,,,,,,,,\\","b":[1,2]}"#)
        #expect(JSONObjects.hasMoreTokens(text, than: 5) && !JSONObjects.hasMoreTokens(text, than: 6))
    }

    @Test func manyRequestsInOneBodyAllGetResponses() throws {
        let server = try APIServer()
        let client = try RawClient(port: server.port, seconds: 60)
        // Several batches, which together have more tokens than one request may have.
        let request = #"{"ID":7,"a":["# + String(repeating: "0,", count: 250) + "0]}\n"
        client.send(APIServer.request("POST", "/v3/lease/keepalive", form: String(repeating: request, count: 1000)))
        #expect(try client.receive(through: "\r\n0\r\n\r\n").split(separator: #""ID":"7""#).count == 1001)
        #expect(try server.eventuallyAtListener { $0.budget.usedBytes == 0 })
    }

    @Test func formWithTooManyPairsIsRejected() throws {
        let response = try APIServer().send("PUT", "/v2/keys/a", form: String(repeating: "a&", count: 10_001))
        #expect(response.status == 400 && response.contains("exceeded limit"))
    }

    @Test(arguments: ["lock/lock", "election/campaign"])
    func disconnectedWaiterLeavesTheQueue(path: String) throws {
        let server = try APIServer()
        func hasKeys(_ count: Int64) throws -> Bool {
            try server.eventually { $0.store.store.table.count(in: KeyRange([], .open), at: nil) == count }
        }
        #expect(try post(server, path, #"{"name":"YQ=="}"#).status == 200)
        let waiter = try server.client()
        waiter.send(APIServer.request("POST", "/v3/" + path, form: #"{"name":"YQ=="}"#))
        #expect(try hasKeys(2))
        waiter.hangUp()
        #expect(try hasKeys(1))
        #expect(try server.eventually { $0.openStreams == 0 })
    }

    @Test func disconnectedObserverOfEmptyElectionIsCancelled() throws {
        let server = try APIServer()
        let observer = try server.client()
        observer.send(APIServer.request("POST", "/v3/election/observe", form: #"{"name":"YQ=="}"#))
        #expect(try server.eventually { $0.openStreams == 1 })
        observer.hangUp()
        #expect(try server.eventually { $0.openStreams == 0 })
    }
}
