import Testing

@testable import Ctl

@Suite("v3 output formats")
struct V3OutputTests {
    private func run(_ words: [String], input: String = "", response: String) async throws -> Outcome {
        try await GRPCStubServer.run { _, _ in
            .messages(response)
        } _: { server in
            await etcdctl3(["--endpoints", server.url] + words, input: input)
        }
    }

    @Test
    func jsonUsesGoEscapes() async throws {
        let outcome = try await run(
            ["user", "list", "-w", "json"], response: #"{"users":["<a&b>","\b\"\\","\u0080\u2028"]}"#)
        #expect(outcome.out == #"{"users":["\u003ca\u0026b\u003e","\u0008\"\\","\#u{80}\u2028"]}\#n"#)
    }

    @Test
    func jsonWrapsTransactionResponsesAsGoDoes() async throws {
        let response =
            #"{"succeeded":true,"responses":[{"response_put":{}},{"response_delete_range":{"deleted":"2"}}]}"#
        let operations = #"{"Response":{"response_put":{}}},{"Response":{"response_delete_range":{"deleted":2}}}"#
        let outcome = try await run(["txn", "-w", "json"], input: "\n\n\n", response: response)
        #expect(outcome.out == #"{"succeeded":true,"responses":[\#(operations)]}\#n"#)
    }

    @Test(arguments: [("3.5", "response_range"), ("3.4", "ResponseRange")])
    func jsonOfOurOwnClientHasEachResponseOnce(release: String, name: String) async throws {
        let outcome = try await GRPCStubServer.run { _, _ in
            .messages(#"{"responses":[{"response_range":{}}]}"#)
        } _: { server in
            await etcdctl(
                ["--endpoints", server.url, "txn", "-w", "json", "--etcd-version", release],
                flags: ["--command-timeout", "60s"], input: "\n\n\n",
                environment: ["ETCDCTL_API": "3"], program: "etclitectl")
        }
        #expect(outcome.out == #"{"responses":[{"Response":{"\#(name)":{}}}]}\#n"#)
    }

    @Test
    func jsonStatusHasTheFieldsOfEtcd36() async throws {
        let response = #"{"dbSize":"1","storageVersion":"3.6.0","dbSizeQuota":"2","downgradeInfo":{}}"#
        let outcome = try await run(["endpoint", "status", "-w", "json"], response: response)
        #expect(
            outcome.out.hasSuffix(
                #","Status":{"dbSize":1,"storageVersion":"3.6.0","dbSizeQuota":2,"downgradeInfo":{}}}]\#n"#),
            "\(outcome)")
    }

    @Test
    func protobufIsTheBinaryEncoding() async throws {
        let outcome = try await run(
            ["get", "k", "-w", "protobuf"], response: #"{"header":{"revision":"7"},"count":"1"}"#)
        #expect(Array(outcome.out.utf8) == [0x0a, 2, 0x18, 7, 0x20, 1])
    }

    @Test
    func errorOfAStreamIsReported() async throws {
        let outcome = try await GRPCStubServer.run(respond: { _, _ in .status(7, "no") }) { server in
            await etcdctl3(["--endpoints", server.url, "lease", "keep-alive", "1"])
        }
        #expect(outcome == Outcome(err: "Error: rpc error: code = PermissionDenied desc = no\n", status: 2))
    }
}
