import Foundation
import Testing

@testable import Ctl

@Suite("v3 commands with a misbehaving server")
struct V3InvalidResponseTests {
    /// Runs a command against a server that sends the responses in order, and then repeats the last one.
    private func run(_ words: [String], responses: [String]) async throws -> Outcome {
        try await GRPCStubServer.run { _, number in
            .messages(responses[min(number, responses.count) - 1])
        } _: { server in
            await etcdctl3(["--endpoints", server.url] + words)
        }
    }

    private func run(_ words: [String], bytes: [UInt8]) async throws -> Outcome {
        try await GRPCStubServer.run(respond: { _, _ in .bytes(bytes) }) {
            await etcdctl3(["--endpoints", $0.url] + words)
        }
    }

    @Test(arguments: [-1, 3])
    func unknownPermissionTypeIsPrintedAsNumber(type: Int) async throws {
        let outcome = try await run(
            ["role", "get", "r", "-w", "fields"], responses: [#"{"perm":[{"permType":\#(type)}]}"#])
        #expect(outcome.status == 0 && outcome.out.contains("\"PermType\" :  \(type)\n"), "\(outcome)")
    }

    @Test
    func truncatedMessageIsRejected() async throws {
        let outcome = try await run(["role", "get", "r", "-w", "protobuf"], bytes: [0x12, 9, 8])
        #expect(outcome.status == 1 && outcome.err.hasSuffix("did not return a valid v3 API response\n"), "\(outcome)")
    }

    @Test
    func unknownFieldsAreIgnored() async throws {
        // Field 15, then an alarm of member 1.
        #expect(
            try await run(["alarm", "list"], bytes: [0x78, 1, 0x12, 2, 8, 1])
                == Outcome(out: "memberID:1 alarm:NONE \n"))
    }

    @Test
    func watchSurvivesLargestRevision() async throws {
        let frames = [
            #"{"header":{"revision":"\#(Int64.max)"},"created":true}"#,
            #"{"events":[{"kv":{"key":"aw==","value":"dg==","mod_revision":"\#(Int64.max)"}}]}"#,
            #"{"canceled":true}"#,
        ]
        let outcome = try await run(["watch", "k"], responses: [frames.joined(separator: "\n")])
        #expect(outcome.out == "PUT\nk\nv\n" && outcome.status == 5, "\(outcome)")
    }

    @Test
    func lockSurvivesLargestTTLAndSmallestRevision() async throws {
        let responses = [
            #"{"ID":"1","TTL":"\#(Int64.max)"}"#, #"{"header":{"revision":"\#(Int64.min)"},"succeeded":true}"#, "{}",
        ]
        #expect(
            try await run(["lock", "l"], responses: responses) == Outcome(err: "Error: session expired\n", status: 1))
    }

    @Test(arguments: [512, 544])
    func snapshotWithoutValidDigestKeepsTheOldFile(bytes: Int) async throws {
        let file = FileManager.default.temporaryDirectory.appending(path: "etclite-snapshot-\(UUID().uuidString)")
        try Data([1]).write(to: file)
        defer { try? FileManager.default.removeItem(at: file) }
        let frame = #"{"blob":"\#(Data(count: bytes).base64EncodedString())"}"#
        #expect(try await run(["snapshot", "save", file.path], responses: [frame]).err.contains("sha256"))
        #expect(try Data(contentsOf: file) == Data([1]))
    }

    @Test(arguments: [0, 32])
    func snapshotWithoutDataIsRejected(bytes: Int) async throws {
        let path = FileManager.default.temporaryDirectory.path + "/etclite-snapshot-\(UUID().uuidString)"
        let frame = #"{"blob":"\#(Data(count: bytes).base64EncodedString())"}"#
        let message = "Error: the server sent only \(bytes) bytes, which is too short for a snapshot\n"
        #expect(try await run(["snapshot", "save", path], responses: [frame]) == Outcome(err: message, status: 5))
    }
}
