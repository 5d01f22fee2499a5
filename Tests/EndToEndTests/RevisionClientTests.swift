import Foundation
import Testing

private let folder = URL(fileURLWithPath: #filePath).deletingLastPathComponent()

/// The interpreter that `tools/setup` gives the libraries that Debian lacks; it has Debian's own too.
private let python = folder.deletingLastPathComponent().deletingLastPathComponent().path + "/.build-clients/bin/python3"

private func has(_ module: String) -> Bool {
    // The messages of etcd3 are older than the fast half of today's protobuf.
    (try? Run(python, ["-c", "import \(module)"], environment: ["PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION": "python"]))?.isClean ?? false
}

private let hasCurlWithHTTP2 = (try? Run("curl", ["--version"]))?.text.contains("HTTP2") ?? false

/// Scripts in `Clients` that end at the first surprise, or print what etcd 3.5 lets its clients see.
@Suite("Libraries of the v3 API", .blocking)
struct RevisionClientTests {
    private func play(_ script: String, on members: [String], flags: [String] = [], seconds: Double) throws -> Run {
        let place = try Workplace()
        let cluster = try LocalCluster(members, in: place, flags: flags)
        try cluster.start()
        let ports = cluster.ports.map { "\($0)" }.joined(separator: ",")
        return try Run(python, [folder.path + "/Clients/" + script, ports], seconds: seconds)
    }

    private func compare(_ name: String) throws {
        let run = try play(name + ".py", on: ["m"], seconds: 120)
        let expected = String(decoding: try Files.read(folder.path + "/Clients/" + name + ".txt"), as: UTF8.self)
        let (seen, wanted) = (run.text.split(separator: "\n"), expected.split(separator: "\n"))
        for (one, other) in zip(seen, wanted) where one != other {
            Issue.record("saw    \(one)\nwanted \(other)")
        }
        #expect(run.isClean && seen.count == wanted.count, "\(run.ending) \(run.text.suffix(2000))")
    }

    @Test("etcd3, on gRPC's C core, sees what it sees of etcd", .enabled(if: has("etcd3"), "needs etcd3 from PyPI"))
    func etcd3() throws { try compare("python-etcd3") }

    @Test("etcd3gw, in JSON, sees what it sees of etcd", .enabled(if: has("etcd3gw"), "needs etcd3gw from PyPI"))
    func etcd3gw() throws { try compare("python-etcd3gw") }

    @Test("etcd-client-py, in Rust, sees what it sees of etcd", .enabled(if: has("etcd_client"), "needs etcd-client-py from PyPI"))
    func etcdClient() throws { try compare("python-etcd-client") }

    @Test(
        "kube-apiserver finds what it needs, and no known fault of another server", .enabled(if: has("grpc, google.protobuf"), "needs python3-grpcio"),
        arguments: [["m"], ["a", "b", "c"]])
    func kubernetes(on members: [String]) throws {
        let flags = ["--experimental-watch-progress-notify-interval=1s"]
        let run = try play("kube-apiserver.py", on: members, flags: flags, seconds: 300)
        let complaints = run.text.split(separator: "\n").filter { !$0.hasPrefix("ok") }.joined(separator: "\n")
        #expect(run.isClean, "\(complaints)")
    }

    /// By curl: etcdctl sends no more than 2 MiB.
    @Test("A request over gRPC may be as large as --max-request-bytes says, also beyond 4 MiB", .enabled(if: hasCurlWithHTTP2, "needs curl with HTTP/2"))
    func largeRequest() throws {
        let place = try Workplace()
        let server = try Server(place("data"), flags: ["--max-request-bytes", "5000000"])
        /// Head and trailers; the body is in the file `answer`.
        func call(_ method: String, _ message: [UInt8]) throws -> String {
            let length = withUnsafeBytes(of: UInt32(message.count).bigEndian) { [UInt8]($0) }
            try Files.write([0] + length + message, to: place("request"))
            let arguments = [
                "-sS", "--http2-prior-knowledge", "-H", "content-type: application/grpc", "--data-binary", "@\(place("request"))", "-D", "-",
                "-o", place("answer"), "http://127.0.0.1:\(server.port)/etcdserverpb.KV/\(method)",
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
        let (taken, refused, read) = (try put(bytes: 4_900_000), try put(bytes: 5_100_000), try call("Range", key))
        #expect(taken.contains("grpc-status: 0"), "\(taken)")
        #expect(refused.contains("etcdserver: request is too large"), "\(refused)")
        #expect(Files.size(place("answer")) / 1000 == 4900, "\(read)")
    }
}
