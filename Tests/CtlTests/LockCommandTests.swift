import EtcdProto
import Foundation
import SwiftProtobuf
import Synchronization
import Testing

@testable import Ctl

@Suite("lock and elect")
struct LockCommandTests {
    /// Runs a command whose key is created at revision 7, and which waits until its only predecessor is deleted.
    ///
    /// - Parameter ownKey: The `kvs` of a response to a read of the command's own key.
    private func runAfterWaiting(_ words: [String], ownKey: String) async throws -> Outcome {
        let header = #""header":{"revision":"7"}"#
        let predecessor = #"{"key":"bC8w","create_revision":"3"}"#
        let hasWaited = Atomic(false)
        return try await GRPCStubServer.run { request, _ in
            switch request.method {
            case "LeaseGrant": .messages(#"{"ID":"1","TTL":"6000"}"#)
            case "Txn": .messages(#"{\#(header),"succeeded":true}"#)
            case "Range" where (try? Etcdserverpb_RangeRequest(serializedBytes: request.bytes))?.limit == 1:
                .messages(#"{\#(header),"kvs":[\#(hasWaited.exchange(true, ordering: .relaxed) ? "" : predecessor)]}"#)
            case "Range": .messages(#"{\#(header),"kvs":[\#(ownKey)]}"#)
            case "Watch": .messages(#"{"events":[{"type":"DELETE","kv":\#(predecessor)}]}"#)
            default: .messages("{}")
            }
        } _: { server in
            await etcdctl3(["--endpoints", server.url] + words)
        }
    }

    @Test(arguments: [("exit 7", 7), ("kill $$", 255)] as [(String, Int32)])
    func lockExitsWithTheStatusOfItsProgram(script: String, status: Int32) async throws {
        let outcome = try await runAfterWaiting(
            ["lock", "l", "--", "/bin/sh", "-c", script], ownKey: #"{"key":"bC8x","create_revision":"7"}"#)
        #expect(outcome.status == status)
    }

    @Test("A waiter whose key still exists runs the program")
    func waiterWithKeyRunsProgram() async throws {
        let outcome = try await runAfterWaiting(
            ["lock", "l", "/bin/false"], ownKey: #"{"key":"bC8x","create_revision":"7"}"#)
        #expect(outcome == Outcome(err: "Error: exit status 1\n", status: 1))
    }

    @Test(
        "A waiter whose key was deleted or replaced neither gets the lock nor wins the election",
        arguments: [["lock", "l", "/bin/true"], ["elect", "l", "me"]], ["", #"{"key":"bC8x","create_revision":"9"}"#])
    func waiterWithoutKeyFails(words: [String], ownKey: String) async throws {
        let message = "Error: \(words[0] == "elect" ? "elect: " : "")session expired\n"
        #expect(try await runAfterWaiting(words, ownKey: ownKey) == Outcome(err: message, status: 1))
    }

    /// Runs a command that gets its turn at once. Its key is deleted when `isLost` holds, long before the first renewal
    /// is due.
    private func runLosingKey(
        _ words: [String], onError: @escaping @Sendable () -> Void = {}, when isLost: @escaping @Sendable () -> Bool
    ) async throws -> Outcome {
        let own = #"{"key":"bC8x","create_revision":"7"}"#
        return try await GRPCStubServer.run { request, _ in
            switch request.method {
            case "LeaseGrant": .messages(#"{"ID":"1","TTL":"6000"}"#)
            case "Txn": .messages(#"{"header":{"revision":"7"},"succeeded":true}"#)
            case "Range" where (try? Etcdserverpb_RangeRequest(serializedBytes: request.bytes))?.limit == 0:
                .messages(#"{"kvs":[\#(own)]}"#)
            case "Watch" where isLost(): .messages(#"{"events":[{"type":"DELETE","kv":\#(own)}]}"#)
            default: .messages("{}")
            }
        } _: { server in
            await etcdctl(
                words, flags: ["--command-timeout", "60s", "--endpoints", server.url],
                environment: ["ETCDCTL_API": "3"],
                onError: onError)
        }
    }

    @Test(arguments: [["lock", "l"], ["elect", "l", "me"]]) func holderEndsWhenItsKeyIsDeleted(words: [String])
        async throws
    {
        let outcome = try await runLosingKey(words, when: { true })
        #expect(outcome.status == 1 && outcome.err.hasSuffix("session expired\n"), "\(outcome)")
    }

    /// If the first revocation took effect after all, the second one finds no lease.
    @Test(arguments: [false, true])
    func revocationWithAnUnknownOutcomeIsRepeated(hasTakenEffect: Bool) async throws {
        let own = #"{"key":"bC8x","create_revision":"7"}"#
        let hasTimedOut = Atomic(false)
        let methods: [String] = try await GRPCStubServer.run { request, _ in
            switch request.method {
            case "LeaseGrant": .messages(#"{"ID":"1","TTL":"6000"}"#)
            case "Txn": .messages(#"{"header":{"revision":"7"},"succeeded":true}"#)
            case "Range" where (try? Etcdserverpb_RangeRequest(serializedBytes: request.bytes))?.limit == 0:
                .messages(#"{"kvs":[\#(own)]}"#)
            case "LeaseRevoke" where !hasTimedOut.exchange(true, ordering: .relaxed):
                .status(14, "etcdserver: request timed out")
            case "LeaseRevoke" where hasTakenEffect: .status(5, "etcdserver: requested lease not found")
            default: .messages("{}")
            }
        } _: { server in
            let outcome = await etcdctl3(["--endpoints", server.url, "lock", "l", "/bin/true"])
            #expect(outcome.status == 0, "\(outcome)")
            return server.methods
        }
        let revocations = methods.filter { $0 == "LeaseRevoke" }
        #expect(revocations.count == 2)
    }

    @Test func lossIsReportedWhileTheProgramRuns() async throws {
        let path = FileManager.default.temporaryDirectory.path + "/etclite-lock-\(UUID().uuidString)"
        defer { try? FileManager.default.removeItem(atPath: path) }
        // The program ends only after the report.
        let script = "touch \(path); for i in $(seq 600); do test -e \(path) || exit 0; sleep 0.1; done"
        let outcome = try await runLosingKey(
            ["lock", "l", "--", "/bin/sh", "-c", script],
            onError: { try? FileManager.default.removeItem(atPath: path) },
            when: { FileManager.default.fileExists(atPath: path) })
        #expect(outcome.status == 1 && outcome.err.contains("the command is still running"), "\(outcome)")
    }
}
