import EtcdProto
import Foundation
import SwiftProtobuf
import Synchronization
import Testing

@Suite("v3 commands while members fail")
struct V3FailoverTests {
    private typealias Respond = @Sendable (GRPCStubServer.Request, Int) -> GRPCStubServer.Response

    private static let invalidToken = GRPCStubServer.Response.status(16, "etcdserver: invalid auth token")
    private static let event = #"{"events":[{"kv":{"key":"aw==","value":"dg==","mod_revision":"8"}}]}"#

    /// Runs a command against two members that share one script, whose `number` counts the requests of both.
    private func runOnTwo(_ words: [String], respond: @escaping Respond) async throws -> (
        outcome: Outcome, methods: [[String]]
    ) {
        let count = Atomic(0)
        let shared: Respond = { request, _ in respond(request, count.add(1, ordering: .relaxed).newValue) }
        return try await GRPCStubServer.run(respond: shared) { first in
            try await GRPCStubServer.run(respond: shared) { second in
                (
                    await etcdctl3(["--endpoints", "\(first.url),\(second.url)"] + words),
                    [first.methods, second.methods]
                )
            }
        }
    }

    /// Runs a command with a user. Each login returns a new token: t1, t2 and so on.
    private func runAsUser(_ words: [String], respond: @escaping Respond) async throws
        -> (outcome: Outcome, requests: [GRPCStubServer.Request])
    {
        let logins = Atomic(0)
        return try await GRPCStubServer.run { request, number in
            guard request.method == "Authenticate" else { return respond(request, number) }
            #expect(request.token == nil)
            return .messages(#"{"token":"t\#(logins.add(1, ordering: .relaxed).newValue)"}"#)
        } _: { server in
            (await etcdctl3(["--endpoints", server.url, "--user", "u:p"] + words), server.requests)
        }
    }

    // MARK: Endpoints

    @Test(arguments: [["put", "k", "v"], ["get", "k"], ["member", "list"]]) func frozenFirstEndpointIsSkipped(
        words: [String]
    )
        async throws
    {
        try await withFrozenEndpoint { frozen in
            try await GRPCStubServer.run(respond: { _, _ in .bytes([]) }) { server in
                let outcome = await etcdctl3(["--endpoints", "\(frozen),\(server.url)"] + words)
                #expect(outcome.status == 0 && outcome.err.isEmpty && server.requests.count == 1, "\(outcome)")
            }
        }
    }

    @Test(arguments: [
        "etcdserver: no leader", "there is no connection available", "etcdserver: rpc not supported for learner",
    ])
    func unprocessedWriteIsSentAgain(message: String) async throws {
        let (outcome, methods) = try await runOnTwo(["put", "k", "v"]) { _, number in
            number == 1 ? .status(14, message) : .messages("{}")
        }
        #expect(outcome.out == "OK\n" && methods.joined().count == 2, "\(outcome)")
    }

    @Test func onlyAReadIsRepeatedAfterAnUnknownOutcome() async throws {
        let respond: Respond = { _, number in
            number == 1 ? .status(14, "etcdserver: request timed out") : .messages("{}")
        }
        let write = try await runOnTwo(["put", "k", "v"], respond: respond)
        #expect(write.outcome == Outcome(err: "Error: etcdserver: request timed out\n", status: 1))
        #expect(write.methods.joined().count == 1)
        #expect(try await runOnTwo(["get", "k"], respond: respond).outcome.status == 0)
    }

    @Test(arguments: ["l", "s"]) func onlyALinearizableReadAvoidsMembersWithoutALeader(consistency: String) async throws
    {
        let (outcome, _) = try await runOnTwo(["get", "k", "--consistency", consistency]) { request, _ in
            #expect(request.requiresLeader == (consistency == "l"))
            return .messages("{}")
        }
        #expect(outcome.status == 0)
    }

    @Test func mirrorEndsAtAWriteWithAnUnknownOutcome() async throws {
        try await GRPCStubServer.run(respond: { _, _ in .messages(Self.event) }) { source in
            try await GRPCStubServer.run { _, number in
                number == 1 ? .status(14, "etcdserver: request timed out") : .status(3, "repeated")
            } _: { destination in
                let outcome = await etcdctl3(["--endpoints", source.url, "make-mirror", "--rev", "2", destination.url])
                #expect(outcome == Outcome(err: "Error: etcdserver: request timed out\n", status: 1))
            }
        }
    }

    // MARK: Tokens

    @Test(arguments: ["invalid auth token", "revision of auth store is old", "user name is empty"])
    func writeWithARejectedTokenLogsInAgain(reason: String) async throws {
        let (outcome, requests) = try await runAsUser(["put", "k", "v"]) { request, _ in
            request.token == "t1" ? .status(16, "etcdserver: " + reason) : .messages("{}")
        }
        #expect(outcome == Outcome(out: "OK\n") && requests.map(\.token) == [nil, "t1", nil, "t2"])
    }

    @Test func loginsAreBounded() async throws {
        let (outcome, requests) = try await runAsUser(["get", "k"]) { _, _ in Self.invalidToken }
        #expect(outcome == Outcome(err: "Error: etcdserver: invalid auth token\n", status: 1) && requests.count == 8)
    }

    @Test(arguments: ["etcdserver: invalid auth token", "etcdserver: permission denied"])
    func watchLogsInAgainAndResumesAfterItsLastEvent(reason: String) async throws {
        let created = #"{"header":{"revision":"7"},"created":true}"#
        let (outcome, requests) = try await runAsUser(["watch", "k"]) { _, number in
            .messages(
                number == 2
                    ? created + "\n" + Self.event : #"{"created":true,"canceled":true,"cancel_reason":"\#(reason)"}"#)
        }
        #expect(outcome.out == "PUT\nk\nv\n" && outcome.status == 5 && outcome.err.contains(reason), "\(outcome)")
        try #require(requests.map(\.token) == [nil, "t1", "t1", nil, "t2"])
        #expect(try Etcdserverpb_WatchRequest(serializedBytes: requests[4].bytes).createRequest.startRevision == 9)
    }

    // MARK: Leases

    @Test func renewalOutlastsFailuresAndAnExpiredToken() async throws {
        let (outcome, _) = try await runAsUser(["lease", "keep-alive", "1"]) { _, number in
            switch number {
            case 2: .messages(#"{"ID":"1","TTL":"12"}"#)
            case 3: .status(14, "etcdserver: no leader")
            case 4: .status(8, "etcdserver: too many requests")
            case 5: Self.invalidToken
            default: .messages("{}")
            }
        }
        #expect(outcome.status == 0 && outcome.out.hasSuffix("expired or revoked.\n"), "\(outcome)")
    }

    @Test func unansweredRenewalGoesToAnotherMember() async throws {
        let (outcome, methods) = try await runOnTwo(["lease", "keep-alive", "1"]) { _, number in
            number == 2 ? .noResponse : .messages(number == 1 ? #"{"ID":"1","TTL":"12"}"# : "{}")
        }
        #expect(outcome.status == 0 && methods.allSatisfy { !$0.isEmpty }, "\(outcome) \(methods)")
    }

    @Test func renewalFailsWhenTheTTLIsOver() async throws {
        let (outcome, _) = try await runOnTwo(["lease", "keep-alive", "1"]) { _, number in
            number == 1 ? .messages(#"{"ID":"1","TTL":"1"}"#) : .noResponse
        }
        #expect(outcome.status == 2 && outcome.err.contains("was not renewed within its TTL"), "\(outcome)")
    }

    // MARK: Certificates

    @Test func commandThatDoesNotConnectNeedsNoCertificates() async {
        let restore = await etcdctl3(["--cacert=/missing/ca", "snapshot", "restore"])
        #expect(restore.err == "Error: snapshot restore requires exactly one argument\n")
        #expect(await etcdctl(["--ca-file", "/missing/ca", "backup"]).err.hasPrefix("no backup directory"))
        #expect(await etcdctl3(["--cacert=/missing/ca", "get", "k"]).err.contains("/missing/ca"))
    }
}
