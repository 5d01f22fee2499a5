import Foundation
import HTTPTransport
import NIOCore
import NIOPosix
import TLS
import TestCertificates
import TestSupport
import Testing

@testable import GRPCTransport

/// A listener that serves HTTP/1.1 and gRPC on its own port.
private final class TestPort: Sendable {
    private final class PlainResponder: HTTPResponder {
        func respond(to request: HTTPRequest, on exchange: HTTPExchange) {
            exchange.respond(.ok, .text, body: ByteBuffer(string: "plain"))
        }
    }

    let port: Int
    private let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    private let parts: NIOLoopBound<(Listener, GRPCServer)>

    init(_ security: PortSecurity = .plaintext) throws {
        let loop = group.next()
        let bound = try loop.submit {
            let listener = Listener(responder: PlainResponder(), limits: HTTPServerLimits(), loop: loop)
            let server = GRPCServer(responder: TestResponder(), limits: GRPCLimits(), loop: loop)
            listener.secondaryProtocol = server.secondaryProtocol
            return NIOLoopBound((listener, server), eventLoop: loop)
        }.wait()
        parts = bound
        port = try loop.flatSubmit { bound.value.0.bind(.tcp(host: "127.0.0.1", port: 0), security) }.wait() ?? 0
    }

    func counts() throws -> (connections: Int, guests: Int, held: Int) {
        let parts = parts
        return try group.next().submit {
            (parts.value.0.connectionCount, parts.value.1.connectionCount, parts.value.1.budget.usedBytes)
        }.wait()
    }

    deinit {
        let parts = parts
        try? group.next().submit {
            parts.value.1.close()
            parts.value.0.close()
        }.wait()
        try? group.syncShutdownGracefully()
    }
}

/// Tests against the reference gRPC library, through Debian's Python package.
@Suite("Real gRPC clients")
struct ClientTests {
    private static let python = "/usr/bin/python3"
    private static var hasLibrary: Bool { (try? run("import grpc"))?.status == 0 }

    private static func run(_ program: String, _ arguments: [String] = []) throws -> (status: Int32, text: String) {
        let process = Process()
        process.executableURL = URL(filePath: python)
        process.arguments = ["-c", program] + arguments
        let output = Pipe()
        process.standardOutput = output
        process.standardError = output
        try process.run()
        let text = String(decoding: output.fileHandleForReading.readDataToEndOfFile(), as: UTF8.self)
        process.waitUntilExit()
        return (process.terminationStatus, text)
    }

    private static let program = """
        import grpc, sys, threading
        port, directory = sys.argv[1], sys.argv[2]
        options = [("grpc.max_receive_message_length", -1), ("grpc.keepalive_time_ms", 1000)]
        if directory:
            read = lambda name: open(directory + "/" + name, "rb").read()
            keys = grpc.ssl_channel_credentials(read("ca.pem"), read("client-key.pem"), read("client.pem"))
            channel = grpc.secure_channel("127.0.0.1:" + port, keys, options)
        else:
            channel = grpc.insecure_channel("127.0.0.1:" + port, options)
        echo = channel.unary_unary("/t/Echo")
        assert echo(b"hello", timeout=10) == b"hello"
        assert echo(b"", timeout=10) == b""
        assert echo(b"x" * 2000000, timeout=10) == b"x" * 2000000
        assert len(channel.unary_unary("/t/Large")(b"20000000", timeout=20)) == 20000000
        answers = channel.stream_stream("/t/EchoAll")(iter([b"%d" % n for n in range(1000)]), timeout=10)
        assert list(answers) == [b"%d" % n for n in range(1000)]
        assert channel.unary_unary("/t/Metadata")(b"", metadata=[("token", "t.1"), ("hasleader", "true")], timeout=10) == b"t.1 true -"

        def status(path, message, **more):
            try:
                channel.unary_unary(path)(message, **more)
            except grpc.RpcError as e:
                return e.code().value[0], e.details()
        assert status("/t/Fail", b"") == (5, "etcdserver: requested lease not found: 100% \\u00fc"), status("/t/Fail", b"")
        assert status("/t/Echo", b"x" * 3000000)[0] == 8
        assert status("/t/Hold", b"", timeout=0.2)[0] == 4

        def many():
            for n in range(300):
                assert echo(b"%d" % n, timeout=20) == b"%d" % n
        threads = [threading.Thread(target=many) for _ in range(8)]
        for t in threads: t.start()
        for t in threads: t.join()
        print("name", channel.unary_unary("/t/Name")(b"", timeout=10).decode())
        """

    @Test("The gRPC C core works in plaintext", .enabled(if: hasLibrary, "needs python3-grpcio"))
    func cCoreClientWorksInPlaintext() throws {
        let port = try TestPort()
        let (status, text) = try Self.run(Self.program, ["\(port.port)", ""])
        #expect(status == 0 && text.hasSuffix("name \n"), "\(text)")
        let plain = try RawClient(port: port.port)
        plain.send(Array("GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n".utf8))
        #expect(try plain.receiveAll().hasSuffix("plain"))
        #expect(try port.counts().held == 0)
    }

    @Test(
        "The gRPC C core works over TLS, and the responder sees the client's common name",
        .enabled(if: hasLibrary, "needs python3-grpcio"))
    func cCoreClientWorksOverTLSWithCommonName() throws {
        let directory = try TemporaryDirectory()
        let authority = try TestAuthority()
        try authority.certificate.write(toFile: directory.path + "/ca.pem", atomically: true, encoding: .utf8)
        try authority.issue("server", hosts: ["localhost", "127.0.0.1"]).write(to: directory.path, as: "server")
        try authority.issue("client").write(to: directory.path, as: "client")
        var settings = TLSSettings()
        settings.certificateFile = directory.path + "/server.pem"
        settings.keyFile = directory.path + "/server-key.pem"
        settings.trustedCAFile = directory.path + "/ca.pem"
        settings.requiresCertificate = true
        let port = try TestPort(.encrypted(TLSPolicy(settings)))
        let (status, text) = try Self.run(Self.program, ["\(port.port)", directory.path])
        #expect(status == 0 && text.hasSuffix("name client\n"), "\(text)")
    }
}
