import EtcdProto
import SwiftProtobuf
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
        return try await GRPCStubServer.run { request, number in
            switch request.method {
            case "LeaseGrant": .messages(#"{"ID":"1","TTL":"6000"}"#)
            case "Txn": .messages(#"{\#(header),"succeeded":true}"#)
            case "Range" where (try? Etcdserverpb_RangeRequest(serializedBytes: request.bytes))?.limit == 1:
                .messages(#"{\#(header),"kvs":[\#(number == 3 ? predecessor : "")]}"#)
            case "Range": .messages(#"{\#(header),"kvs":[\#(ownKey)]}"#)
            case "Watch": .messages(#"{"events":[{"type":"DELETE","kv":\#(predecessor)}]}"#)
            default: .messages("{}")
            }
        } _: { server in
            await etcdctl3(["--endpoints", server.url] + words)
        }
    }

    @Test("A waiter whose key still exists runs the program")
    func waiterWithKeyRunsProgram() async throws {
        let outcome = try await runAfterWaiting(["lock", "l", "/bin/false"], ownKey: #"{"key":"bC8x","create_revision":"7"}"#)
        #expect(outcome == Outcome(err: "Error: exit status 1\n", status: 1))
    }

    @Test(
        "A waiter whose key was deleted or replaced neither gets the lock nor wins the election",
        arguments: [["lock", "l", "/bin/true"], ["elect", "l", "me"]], ["", #"{"key":"bC8x","create_revision":"9"}"#])
    func waiterWithoutKeyFails(words: [String], ownKey: String) async throws {
        #expect(try await runAfterWaiting(words, ownKey: ownKey) == Outcome(err: "Error: session expired\n", status: 1))
    }
}
