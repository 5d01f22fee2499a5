import History
import Testing

@testable import Ctl
@testable import InspectCtl

@Suite("The client of history, diff, du and top")
struct InspectCommandTests {
    @Test(arguments: [["history", "k"], ["diff", "--from", "1"], ["du"], ["top"], ["status"]])
    func aServerWithoutTheRoutesIsExplained(words: [String]) async throws {
        let outcome = try await StubServer.run(respond: { _, _ in .json(404, "404 page not found") }) { server in
            await etcdctl3(["--endpoints", server.url] + words)
        }
        #expect(outcome.status == 1 && outcome.err.contains("it is probably etcd"), "\(outcome)")
    }

    @Test func duFailsIfTheServerRepeatsItsCursor() async throws {
        let page = #"{"groups":[],"next":"YQ==","isFiltered":false}"#
        let outcome = try await StubServer.run(respond: { _, number in .json(number < 10 ? 200 : 500, page) }) {
            server in
            await etcdctl3(["--endpoints", server.url, "du"])
        }
        #expect(outcome.status == 1 && outcome.out.isEmpty && outcome.err.contains("makes no progress"), "\(outcome)")
    }

    @Test func globalOptionsOfAPI2AreTranslatedUpToTheOperands() {
        let words = ["--no-sync", "-u", "a:b", "--ca-file=f", "history", "--json", "--", "-o"]
        #expect(
            V2Spelling.translated(words) == ["--user", "a:b", "--cacert=f", "history", "--write-out=json", "--", "-o"])
        let environment = V2Spelling.translated([
            "ETCDCTL_USERNAME": "a", "ETCDCTL_PEERS": "p", "ETCDCTL_ENDPOINTS": "e",
        ])
        #expect(environment["ETCDCTL_USER"] == "a" && environment["ETCDCTL_ENDPOINTS"] == "e")
    }

    @Test func joinedPagesEndWhereTheShorterOneDoes() {
        func difference(_ key: UInt8, from before: UInt8, to after: UInt8) -> KeyDifference {
            let states = [before, after].map { KeyState(value: [$0], created: 1, modified: 1) }
            let change = KeyChange(
                space: .v3, key: [key], index: 1, revision: 1, time: 1, user: nil, client: [], action: .put,
                before: nil,
                after: states[1])
            return KeyDifference(before: states[0], last: change)
        }
        let earlier = DifferencePage(differences: [difference(2, from: 0, to: 1)], next: [3])
        let later = DifferencePage(differences: [1, 2, 3].map { difference($0, from: 1, to: 2) })
        let expected = [difference(1, from: 1, to: 2), difference(2, from: 0, to: 2)]
        #expect(earlier.followed(by: later) == DifferencePage(differences: expected, next: [3]))
    }

    @Test func anAdvertisedURLWithAPathIsNotCalled() async throws {
        let lines = try await StubServer.run(respond: { _, _ in .json(200, "{}") }) { other in
            let peers = #"[{"member":2,"clientURLs":["\#(other.url)/v3/auth/disable?","\#(other.url)"]}]"#
            let status =
                #"{"origin":{"cluster":1,"member":1,"peers":\#(peers),"time":0,"ttlTime":0},"#
                + #""isRecording":true,"windows":[],"problems":[],"#
                + #""allowedBytes":0,"isLimitedBySize":false,"bytesNeededForBase":0,"#
                + #""current":{"index":1,"time":0,"revision":1,"keysIndex":0}}"#
            try await StubServer.run(respond: { _, _ in .json(200, status) }) { server in
                await etcdctl3(["--endpoints", server.url, "status"])
            }
            return other.lines
        }
        #expect(lines.count == 1 && lines.allSatisfy { $0.hasPrefix("POST /etclite/inspect/v3/status") }, "\(lines)")
    }

    @Test func theMessageOfAServerCannotControlTheTerminal() async throws {
        let outcome = try await StubServer.run(respond: { _, _ in
            .json(400, #"{"reason":"invalid","message":"\u001b[2J"}"#)
        }) {
            server in await etcdctl3(["--endpoints", server.url, "du"])
        }
        #expect(outcome.status == 1 && outcome.err.contains(#"\u001b[2J"#), "\(outcome)")
    }
}
