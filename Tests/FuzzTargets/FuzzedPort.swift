import APICommon
import ClientAPI
import Codec
import GRPCTransport
import Glibc
import HTTPTransport
import MVCC
import NIOCore
import NIOPosix
import ReplicaCore
import ReplicaRuntime
import V2Store

/// A listener that serves one connection on a unix socket, with fresh state for each input.
///
/// The event loop is a real one: the server hands work to other threads, which `EmbeddedEventLoop` does not allow.
final class FuzzedPort {
    typealias Make = @Sendable (any EventLoop, _ directory: String) throws -> FuzzedPort

    private var listener: Listener?
    private var cleanUp: (() -> Void)?

    private static let loop = MultiThreadedEventLoopGroup(numberOfThreads: 1).next()
    /// A request may wait forever, for a lock for example. The client gives up after this many idle event-loop ticks.
    private static let maxIdleTicks = 5

    init(_ listener: Listener, cleanUp: @escaping () -> Void) {
        self.listener = listener
        self.cleanUp = cleanUp
    }

    /// Sends each chunk after the server has read the previous one, and returns everything that the server sent.
    ///
    /// - Parameter awaitsResponse: Delays the half-close, which some routes take for a disconnect.
    static func exchange(_ chunks: [[UInt8]], awaitsResponse: Bool = false, with make: @escaping Make) throws -> [UInt8]
    {
        try withScratchDirectory { directory in
            let path = directory + "/socket"
            let port = try loop.submit { NIOLoopBound(try make(loop, directory), eventLoop: loop) }.wait()
            let received = Result {
                _ = try loop.flatSubmit {
                    port.value.listener?.bind(.unix(path: path)) ?? loop.makeSucceededFuture(nil)
                }.wait()
                return try sendAndReceive(chunks, to: path, awaitsResponse: awaitsResponse)
            }
            try loop.submit { port.value.close() }.wait()
            return try received.get()
        }
    }

    /// Releases the state on the loop that it is confined to.
    private func close() {
        listener?.close()
        cleanUp?()
        listener = nil
        cleanUp = nil
    }

    private static func sendAndReceive(_ chunks: [[UInt8]], to path: String, awaitsResponse: Bool) throws -> [UInt8] {
        let descriptor = socket(AF_UNIX, Int32(SOCK_STREAM.rawValue), 0)
        defer { Glibc.close(descriptor) }
        guard
            try SocketAddress(unixDomainSocketPath: path).withSockAddr({ connect(descriptor, $0, socklen_t($1)) }) == 0
        else {
            throw IOError(errnoCode: errno, reason: "connect to \(path)")
        }
        var received: [UInt8] = []
        for chunk in chunks where !chunk.isEmpty {
            // The server may have closed the connection; then the rest is not needed.
            guard send(descriptor, chunk, chunk.count, Int32(MSG_NOSIGNAL) | Int32(MSG_DONTWAIT)) == chunk.count else {
                break
            }
            try receive(descriptor, into: &received) { unreadBytes(descriptor) == 0 && !(awaitsResponse && $0.isEmpty) }
            try loop.submit {}.wait()
        }
        shutdown(descriptor, Int32(SHUT_WR))
        try receive(descriptor, into: &received) { _ in false }
        return received
    }

    /// Reads until `isDone` holds, the server closes the connection, or the server stays idle.
    private static func receive(_ descriptor: Int32, into received: inout [UInt8], until isDone: ([UInt8]) -> Bool)
        throws
    {
        var buffer = [UInt8](repeating: 0, count: 16 << 10)
        var idleTicks = 0
        while idleTicks < maxIdleTicks {
            try loop.submit {}.wait()
            if isDone(received) { return }
            var wanted = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
            guard poll(&wanted, 1, 1 << Int32(idleTicks)) > 0 else {
                idleTicks += 1
                continue
            }
            let count = recv(descriptor, &buffer, buffer.count, 0)
            guard count > 0 else { return }
            received += buffer[..<count]
            idleTicks = 0
        }
    }

    private static func unreadBytes(_ descriptor: Int32) -> Int32 {
        var count: Int32 = 0
        return ioctl(descriptor, UInt(TIOCOUTQ), &count) == 0 ? count : 0
    }
}

extension FuzzedPort {
    /// The client port as the server assembles it, over an in-memory replica with a few keys and lease 7.
    static func client(_ loop: any EventLoop, _: String) throws -> FuzzedPort {
        var configuration = ClientAPIConfiguration()
        configuration.v3.jwtProvider = try JWTProvider(
            method: "HS256", publicKey: nil, privateKey: bytes("secret"), ttlSeconds: 300)
        configuration.setLogLevel = { $0 == "DEBUG" }
        let api = ClientRouter(configuration: configuration, loop: loop)
        let listener = Listener(responder: api, limits: HTTPServerLimits(), loop: loop)
        let calls = GRPCServer(responder: api.grpc, limits: GRPCLimits(), loop: loop, budget: listener.budget)
        api.listener = listener
        api.grpc.server = calls
        listener.secondaryProtocol = calls.secondaryProtocol
        let replica = makeReplica()
        api.startServing(replica)
        return FuzzedPort(listener) {
            calls.close()
            replica.stop()
        }
    }

    private static func makeReplica() -> FakeReplica {
        let replica = FakeReplica()
        // Without files, the routes of the history would end before they parse their request.
        replica.runInspection = { work in
            do {
                try SampleFiles.inspect(["/a", "/d/b", "/a"], work)
            } catch {
                fatalError("cannot write the sample files: \(error)")
            }
        }
        _ = replica.store.apply(.grant(lease: 7, seconds: 600))
        for key in ["a", "b", "a", "c"] {
            _ = replica.store.apply(.operation(.put(PutRequest(key: bytes(key), value: bytes("v")))))
        }
        for path in ["/a", "/d/b"] { replica.propose(Command(.set, TreePath(path)), client: []) { _ in } }
        let source = CopySource(size: 1, read: { _, _ in [0] }, close: {})
        replica.backupResult = .success(BackupCopy(source: source, stateHash: "") {})
        // An entry that cannot be decoded would stop every member that has to apply it.
        replica.onApply = { command in
            let payload = CommandCodec.encode(command, time: 0, client: [], request: 0)
            precondition(CommandCodec.decode(payload) == command, "the entry does not decode to \(command)")
        }
        replica.store.onApply = { command in
            let payload = MVCCCodec.encode(command, time: 0, client: [], request: 0)
            precondition(MVCCCodec.decode(payload) == command, "the entry does not decode to \(command)")
        }
        return replica
    }
}

extension [UInt8] {
    /// Two chunks, split at an offset that depends on the contents, so that parsers also see incomplete input.
    var splitInTwo: [[UInt8]] {
        let offset = reduce(0) { $0 + Int($1) } % (count + 1)
        return [Array(self[..<offset]), Array(self[offset...])]
    }
}
