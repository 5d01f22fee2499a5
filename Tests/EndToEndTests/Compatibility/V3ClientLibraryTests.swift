import Foundation
import TestSupport
import Testing

/// The interpreter into which `tools/setup` installs the libraries that Debian lacks. It also sees Debian's packages.
private let python = Repository.root + "/.build-clients/bin/python3"

private func hasPythonModule(_ module: String) -> Bool {
    // etcd3's generated messages are too old for the native backend of current protobuf releases.
    (try? Run(python, ["-c", "import \(module)"], environment: ["PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION": "python"]))?
        .succeeded
        ?? false
}

private let hasCurlWithHTTP2 = (try? Run("curl", ["--version"]))?.text.contains("HTTP2") ?? false

/// Runs the scripts in `Clients`. Each either checks its own results or prints output that must match that of etcd 3.5,
/// except for what 3.7 has changed: the fields of Status, and AuthStatus without a user.
@Suite("v3 client libraries", .blocking)
struct V3ClientLibraryTests {
    private func runScript(_ script: String, on members: [String], flags: [String] = [], seconds: Double) throws -> Run
    {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(members, in: testDir, flags: flags)
        try cluster.start()
        let ports = cluster.ports.map { "\($0)" }.joined(separator: ",")
        return try Run(
            python, [Repository.endToEndTests + "/Clients/" + script, ports],
            environment: Soak.isEnabled ? ["ETCLITE_SOAK": "1"] : [:], seconds: seconds)
    }

    private func expectRecordedOutput(_ name: String) throws {
        let run = try runScript(name + ".py", on: ["m"], seconds: 120)
        let expected = String(
            decoding: try Files.read(Repository.endToEndTests + "/Clients/" + name + ".txt"), as: UTF8.self)
        let actualLines = run.text.split(separator: "\n")
        let expectedLines = expected.split(separator: "\n")
        for (one, other) in zip(actualLines, expectedLines) where one != other {
            Issue.record("actual   \(one)\nexpected \(other)")
        }
        #expect(
            run.succeeded && actualLines.count == expectedLines.count, "\(run.termination) \(run.text.suffix(2000))")
    }

    @Test(
        "etcd3, which uses gRPC's C core, produces the same output as with etcd",
        .enabled(if: hasPythonModule("etcd3"), "needs etcd3 from PyPI"))
    func etcd3OutputMatchesEtcd() throws { try expectRecordedOutput("python-etcd3") }

    @Test(
        "etcd3gw, which uses the JSON gateway, produces the same output as with etcd",
        .enabled(if: hasPythonModule("etcd3gw"), "needs etcd3gw from PyPI"))
    func etcd3gwOutputMatchesEtcd() throws { try expectRecordedOutput("python-etcd3gw") }

    @Test(
        "etcd-client-py, which wraps the Rust client, produces the same output as with etcd",
        .enabled(if: hasPythonModule("etcd_client"), "needs etcd-client-py from PyPI"))
    func etcdClientPyOutputMatchesEtcd() throws { try expectRecordedOutput("python-etcd-client") }

    @Test(
        "A simulated kube-apiserver finds the features it needs and none of the known bugs of other servers",
        .enabled(if: hasPythonModule("grpc, google.protobuf"), "needs python3-grpcio"),
        arguments: (Soak.isEnabled ? [["m"]] : []) + [["a", "b", "c"]])
    func simulatedKubeAPIServerPassesAllChecks(on members: [String]) throws {
        let flags = ["--experimental-watch-progress-notify-interval=1s"]
        let run = try runScript("kube-apiserver.py", on: members, flags: flags, seconds: 300)
        let failures = run.text.split(separator: "\n").filter { !$0.hasPrefix("ok") }.joined(separator: "\n")
        #expect(run.succeeded, "\(failures)")
    }

    @Test(
        "Requests that gRPC's C core compresses are served, up to the size limit",
        .enabled(if: hasPythonModule("grpc"), "needs python3-grpcio"))
    func compressedRequestsAreServed() throws {
        let run = try runScript("python-grpc.py", on: ["m"], seconds: 300)
        #expect(run.succeeded, "\(run.text.suffix(2000))")
    }

    /// Uses curl because etcdctl sends at most 2 MiB.
    @Test(
        "A gRPC request may be as large as --max-request-bytes, even above 4 MiB",
        .enabled(if: hasCurlWithHTTP2, "needs curl with HTTP/2"))
    func grpcRequestSizeFollowsMaxRequestBytes() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: ["--max-request-bytes", "5000000"])
        /// Returns the response headers and trailers. The body is written to the file `answer`.
        func call(_ method: String, _ message: [UInt8]) throws -> String {
            let length = withUnsafeBytes(of: UInt32(message.count).bigEndian) { [UInt8]($0) }
            try Files.write([0] + length + message, to: testDir("request"))
            let arguments = [
                "-sS", "--http2-prior-knowledge", "-H", "content-type: application/grpc", "--data-binary",
                "@\(testDir("request"))", "-D", "-",
                "-o", testDir("answer"), "http://127.0.0.1:\(server.port)/etcdserverpb.KV/\(method)",
            ]
            return try Run("curl", arguments).text
        }
        let key: [UInt8] = [0x0a, 1, 0x6b]
        func put(bytes: Int) throws -> String {
            var message = key + [0x12]
            for shift in [0, 7, 14] { message.append(UInt8(truncatingIfNeeded: bytes >> shift) | 0x80) }
            message.append(UInt8(bytes >> 21))
            return try call("Put", message + [UInt8](repeating: 0x76, count: bytes))
        }
        let accepted = try put(bytes: 4_900_000)
        let rejected = try put(bytes: 5_100_000)
        let read = try call("Range", key)
        #expect(accepted.contains("grpc-status: 0"), "\(accepted)")
        #expect(rejected.contains("etcdserver: request is too large"), "\(rejected)")
        #expect(Files.size(testDir("answer")) / 1000 == 4900, "\(read)")
    }
}
