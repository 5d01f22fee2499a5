import EtcdProto
import Foundation
import GoCompat
import SwiftProtobuf
import Testing

@testable import Ctl

/// Tests the v3 client's requests and output against a stub server. EndToEndTests runs it against a real etcd.
@Suite("v3 commands")
struct V3CommandTests {
    private static let header =
        #""header":{"cluster_id":"9223372036854775809","member_id":"2","revision":"7","raft_term":"2"}"#
    private static let pair = #"{"key":"Zm9v","create_revision":"3","mod_revision":"4","version":"2","value":"YmFy"}"#

    @Test(
        "A command of only one API version selects that version; a shared command follows ETCDCTL_API, which defaults to 3"
    )
    func apiVersionFollowsCommandAndEnvironment() async throws {
        let unset = ["ETCDCTL_API": ""]
        try await GRPCStubServer.run { request, _ in
            .messages(request.method == "Put" ? "{}" : "{\(Self.header),\"kvs\":[\(Self.pair)]}")
        } _: { server in
            let flags = ["--endpoints", server.url]
            #expect(await etcdctl(["put", "foo", "bar"], flags: flags, environment: unset) == Outcome(out: "OK\n"))
            #expect(
                await etcdctl(["get", "foo"], flags: flags + ["--no-sync"], environment: unset)
                    == Outcome(out: "foo\nbar\n"))
            #expect(
                await etcdctl(["get", "foo"], flags: flags, environment: ["ETCDCTL_API": "3"])
                    == Outcome(out: "foo\nbar\n"))
        }
        try await StubServer.run(respond: { _, _ in nodeResponse("get", value: "two") }) { server in
            let flags = ["--endpoints", server.url]
            #expect(
                await etcdctl(["set", "foo", "x"], flags: flags + ["--no-sync"], environment: unset).out == "two\n")
            #expect(
                await etcdctl(["get", "foo"], flags: flags + ["--no-sync"], environment: ["ETCDCTL_API": "2"])
                    == Outcome(out: "two\n"))
        }
        // As in etcdctl, an explicit version is enforced, because the two APIs have separate keyspaces.
        #expect(await etcdctl3(["set", "a", "b"]).err.contains("unknown command \"set\" for \"etcdctl\""))
        #expect(
            await etcdctl(["put", "a", "b"], environment: ["ETCDCTL_API": "2"])
                == Outcome(err: "No help topic for 'put'\n", status: 3))
    }

    @Test("Keys and values are sent unchanged, and flags may appear anywhere")
    func keysAreSentUnchangedAndFlagsGoAnywhere() async throws {
        try await GRPCStubServer.run { _, _ in
            .messages("{\(Self.header)}")
        } _: { server in
            for words in [
                ["--endpoints", server.url, "put", "k", "--lease=1f", "--", "-v"],
                ["put", "k", "--endpoints=\(server.url)", "--lease", "1f", "--", "-v"],
            ] { #expect(await etcdctl3(words) == Outcome(out: "OK\n")) }
            _ = await etcdctl3([
                "get", "--endpoints", server.url, "/a", "--prefix", "--limit=3", "--sort-by=modify", "--order",
                "descend",
            ])
            let bodies = server.requests.map(\.bytes)
            #expect(bodies[0] == bodies[1])
            let put = try Etcdserverpb_PutRequest(serializedBytes: bodies[0])
            #expect(put.key == Data("k".utf8) && put.value == Data("-v".utf8) && put.lease == 31)
            let range = try Etcdserverpb_RangeRequest(serializedBytes: bodies[2])
            #expect(range.key == Data("/a".utf8) && range.rangeEnd == Data("/b".utf8))
            #expect(range.limit == 3 && range.sortOrder == .descend && range.sortTarget == .mod)
        }
    }

    @Test("The output formats match etcdctl's and preserve 64-bit numbers")
    func outputFormatsPreserve64BitNumbers() async throws {
        try await GRPCStubServer.run { _, _ in
            .messages("{\(Self.header),\"kvs\":[\(Self.pair)],\"count\":\"1\"}")
        } _: { server in
            func get(_ flags: String...) async -> Outcome {
                await etcdctl3(["get", "foo", "--endpoints", server.url] + flags)
            }
            #expect(
                await get("-w", "json").out
                    == #"{"header":{"cluster_id":9223372036854775809,"member_id":2,"revision":7,"raft_term":2},"#
                    + #""kvs":[{"key":"Zm9v","create_revision":3,"mod_revision":4,"version":2,"value":"YmFy"}],"count":1}"#
                    + "\n"
            )
            #expect(
                await get("-w", "fields").out.hasPrefix(
                    "\"ClusterID\" : 9223372036854775809\n\"MemberID\" : 2\n\"Revision\" : 7\n"))
            #expect(await get("--hex").out == "\\x66\\x6f\\x6f\n\\x62\\x61\\x72\n")
            #expect(await get("--print-value-only").out == "bar\n")
            #expect(
                await get("-w", "table") == Outcome(err: "Error: table not supported as output format\n", status: 4))
        }
    }

    @Test("An error prints the server's message with etcdctl's exit status")
    func errorsPrintServerMessageWithEtcdctlStatus() async throws {
        try await GRPCStubServer.run { _, _ in
            .status(5, "etcdserver: requested lease not found")
        } _: { server in
            let flags = ["--endpoints", server.url]
            #expect(
                await etcdctl3(flags + ["lease", "revoke", "1"])
                    == Outcome(
                        err: "Error: failed to revoke lease (etcdserver: requested lease not found)\n", status: 1))
        }
        let port = try await closedPort()
        let unreachable = await etcdctl(
            ["get", "a"], flags: ["--endpoints", "127.0.0.1:\(port)", "--command-timeout", "50ms"],
            environment: ["ETCDCTL_API": "3"])
        #expect(
            unreachable.status == 1 && unreachable.err.hasSuffix("Error: context deadline exceeded\n"), "\(unreachable)"
        )
    }

    @Test("A request fails over to the next endpoint and carries the user's token")
    func requestFailsOverWithToken() async throws {
        let port = try await closedPort()
        try await GRPCStubServer.run { request, _ in
            request.method == "Authenticate"
                ? .messages("{\(Self.header),\"token\":\"t.1\"}") : .messages("{\(Self.header)}")
        } _: { server in
            let outcome = await etcdctl3(
                ["get", "a"],
                environment: ["ETCDCTL_ENDPOINTS": "127.0.0.1:\(port),\(server.url)", "ETCDCTL_USER": "u:p:w"])
            #expect(outcome.status == 0)
            #expect(server.requests.map(\.token) == [nil, "t.1"])
            let login = try Etcdserverpb_AuthenticateRequest(serializedBytes: server.requests[0].bytes)
            #expect(login.name == "u" && login.password == "p:w")
        }
    }

    @Test func consecutiveCallsShareAConnection() async throws {
        try await GRPCStubServer.run { _, number in
            number == 1 ? .status(9, "etcdserver: authentication is not enabled") : .bytes([])
        } _: { server in
            #expect(await etcdctl3(["--endpoints", server.url, "--user", "u:p", "endpoint", "health"]).status == 0)
            #expect(server.requests.count == 3 && Set(server.requests.compactMap(\.clientPort)).count == 1)
        }
    }

    @Test("A watch resumes after its stream ends, and ends when the server cancels it")
    func watchResumesAfterDisconnectAndEndsOnCancel() async throws {
        @Sendable func frame(_ rest: String) -> String { "{\(Self.header),\(rest)}\n" }
        let created = frame("\"created\":true")
        try await GRPCStubServer.run { _, number in
            let body =
                number == 1
                ? created + frame("\"events\":[{\"kv\":\(Self.pair)}]")
                : created + frame(#""canceled":true,"compact_revision":"9""#)
            return .messages(body)
        } _: { server in
            let outcome = await etcdctl3(["watch", "foo", "--endpoints", server.url])
            #expect(outcome.out == "PUT\nfoo\nbar\n")
            #expect(
                outcome.status == 5 && outcome.err.hasSuffix("Error: watch is canceled by the server\n"), "\(outcome)")
            #expect(outcome.err.contains("watch was canceled (etcdserver: mvcc: required revision has been compacted)"))
            let resumed = try Etcdserverpb_WatchRequest(serializedBytes: server.requests[1].bytes)
            #expect(resumed.createRequest.startRevision == 8)
        }
    }

    @Test("txn reads its input line by line, and accepts binary keys")
    func txnReadsLinesWithBinaryKeys() async throws {
        try await GRPCStubServer.run { _, _ in
            .messages("{\(Self.header),\"succeeded\":true}")
        } _: { server in
            let input = "value(\"a\\xff\") != \"1\"\n\nput \"a\\xff\" 'b c'\ndel x --prefix\n\n\nnot read"
            #expect(await etcdctl3(["txn", "--endpoints", server.url], input: input) == Outcome(out: "SUCCESS\n"))
            let txn = try Etcdserverpb_TxnRequest(serializedBytes: server.requests[0].bytes)
            #expect(txn.compare[0].key == Data([0x61, 0xff]) && txn.compare[0].result == .notEqual)
            let put = txn.success[0].requestPut
            #expect(put.key == Data([0x61, 0xff]) && put.value == Data("b c".utf8))
            #expect(txn.success.count == 2 && txn.failure.isEmpty)
        }
        let outcome = await etcdctl3(["txn"], input: "value(a) = 1\n")
        #expect(
            outcome == Outcome(err: "Error: malformed comparison: value(a) = 1; got value(\"\")  \"\"\n", status: 3))
    }

    @Test("Strings, durations and sizes are formatted as in Go")
    func valuesAreFormattedAsInGo() {
        #expect(
            GoFormat.quoted([0x61, 0xff, 0x09, 0xc3, 0xa9, 0x22, 0xc2, 0xa0, 0xe2, 0x82])
                == #""a\xff\té\"\u00a0\xe2\x82""#)
        let durations: [(Duration, String)] = [
            (.zero, "0s"), (.nanoseconds(999), "999ns"), (.nanoseconds(1500), "1.5µs"),
            (.nanoseconds(3_016_777), "3.016777ms"),
            (.milliseconds(2500), "2.5s"), (.seconds(61), "1m1s"), (.milliseconds(3_600_500), "1h0m0.5s"),
        ]
        for (duration, text) in durations { #expect(GoFormat.duration(duration) == text) }
        for (bytes, text) in [
            (9, "9 B"), (82, "82 B"), (999, "999 B"), (1000, "1.0 kB"), (20480, "20 kB"), (9_949_999, "9.9 MB"),
            (25_000_000, "25 MB"),
        ] as [(Int64, String)] {
            #expect(GoFormat.size(bytes) == text)
        }
    }

    @Test("A prefix range ends where the next prefix begins")
    func prefixRangeEndsAtNextPrefix() {
        #expect(V3.KeyRange.prefix([0x61]) == V3.KeyRange(key: [0x61], end: [0x62]))
        #expect(V3.KeyRange.prefix([0x61, 0xff]) == V3.KeyRange(key: [0x61, 0xff], end: [0x62]))
        #expect(V3.KeyRange.prefix([0xff]) == V3.KeyRange(key: [0xff], end: [0]))
        #expect(V3.KeyRange.prefix([]) == V3.KeyRange(key: [0], end: [0]))
    }
}
