import HTTPTransport
import NIOCore
import NIOEmbedded
import NIOHPACK

@testable import GRPCTransport

/// Responds as the path selects, and records paths, messages and input ends.
final class TestResponder: GRPCResponder {
    var events: [String] = []
    var held: [GRPCCall] = []
    var endedCount = 0

    func begin(_ call: GRPCCall) {
        events.append(call.path)
        switch call.path {
        case "/t/Echo":
            call.onMessage = { message in
                call.send(message)
                call.finish(.ok)
            }
        case "/t/Short": call.onMessage = { call.respond($0) }
        case "/t/EchoAll":
            call.onMessage = { call.send($0) }
            call.onInputEnd = { call.finish(.ok) }
        case "/t/Metadata":
            let text = "\(call.token ?? "-") \(call.requiresLeader ? "true" : "-") \(call.authorization ?? "-")"
            call.onMessage = { _ in
                call.send(ByteBuffer(string: text))
                call.finish(.ok)
            }
        case "/t/Name":
            call.onMessage = { _ in
                call.send(ByteBuffer(bytes: call.commonName))
                call.finish(.ok)
            }
        case "/t/Fail": call.finish(GRPCStatus(code: 5, message: "etcdserver: requested lease not found: 100% ü"))
        case "/t/Large":
            // The request message is the size of the response in bytes.
            call.onMessage = { message in
                call.send(ByteBuffer(repeating: 0x61, count: Int(String(buffer: message)) ?? 0))
                call.finish(.ok)
            }
        case "/t/Hold":
            held.append(call)
            call.onMessage = { [self] in events.append(String(buffer: $0)) }
            call.onInputEnd = { [self] in events.append("input end") }
            call.onEnd = { [self] in endedCount += 1 }
        default: call.finish(GRPCStatus(code: 12, message: "unknown method"))
        }
    }
}

struct TestFrame: Equatable {
    var type: UInt8
    var flags: UInt8
    var stream: UInt32
    var payload: [UInt8]
    /// The decoded fields of a HEADERS frame, one `name: value` per line.
    var fields = ""
}

/// An HTTP/2 client that sends individual frames through an `EmbeddedChannel`.
final class TestClient {
    let channel = EmbeddedChannel()
    let responder = TestResponder()
    let server: GRPCServer
    /// Serves plain HTTP requests, if the test has a responder for them.
    let listener: Listener?
    private(set) var wasClosedByServer = false
    private var received = ByteBuffer()
    private var decoder = HPACKDecoder(allocator: ByteBufferAllocator())

    /// - Parameter start: The time of the embedded loop. A test of deadlines, which use the real clock, passes the real
    ///   time.
    init(
        _ limits: GRPCLimits = GRPCLimits(), initialSettings settings: [UInt8]? = [], budget: MemoryBudget? = nil,
        startingAt start: NIODeadline = .uptimeNanoseconds(0), http: (any HTTPResponder)? = nil, isServing: Bool = true
    ) throws {
        channel.embeddedEventLoop.advanceTime(to: start)
        let loop = channel.embeddedEventLoop
        var httpLimits = HTTPServerLimits()
        httpLimits.maxBodyBytes = 1 << 20
        listener = http.map { Listener(responder: $0, limits: httpLimits, loop: loop, budget: budget) }
        server = GRPCServer(
            responder: responder, limits: limits, loop: loop, isServing: isServing, budget: listener?.budget ?? budget)
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
        let socket = AcceptedSocket(isEncrypted: false, commonName: Array("ann".utf8), listener: listener) {
            [weak self] in
            self?.wasClosedByServer = true
            self?.channel.close(promise: nil)
        }
        try server.adopt(channel, socket)
        if let settings { try send(raw: Self.frame(4, 0, 0, settings) + Self.frame(4, 1, 0, [])) }
    }

    deinit {
        channel.close(promise: nil)
        // The server's timers retain the event loop.
        server.close()
        listener?.close()
        channel.embeddedEventLoop.run()
    }

    static func frame(_ type: UInt8, _ flags: UInt8, _ stream: UInt32, _ payload: [UInt8]) -> [UInt8] {
        let length = payload.count
        let header = [
            UInt8(truncatingIfNeeded: length >> 16), UInt8(truncatingIfNeeded: length >> 8),
            UInt8(truncatingIfNeeded: length),
            type, flags,
        ]
        return header + (0..<4).map { UInt8(truncatingIfNeeded: stream >> (24 - 8 * $0)) } + payload
    }

    static func field(_ name: String, _ value: String) -> [UInt8] {
        [0x40, UInt8(name.utf8.count)] + Array(name.utf8) + [UInt8(value.utf8.count)] + Array(value.utf8)
    }

    static func headerBlock(_ path: String, _ fields: [(String, String)] = []) -> [UInt8] {
        [0x83, 0x86] + field(":path", path) + field("content-type", "application/grpc")
            + fields.flatMap { field($0.0, $0.1) }
    }

    static func message(_ bytes: [UInt8]) -> [UInt8] {
        [0] + (0..<4).map { UInt8(truncatingIfNeeded: bytes.count >> (24 - 8 * $0)) } + bytes
    }

    func send(raw bytes: [UInt8]) throws {
        guard channel.isActive else { return }
        try channel.writeInbound(ByteBuffer(bytes: bytes))
        channel.embeddedEventLoop.run()
    }

    func send(_ type: UInt8, _ flags: UInt8, _ stream: UInt32, _ payload: [UInt8]) throws {
        try send(raw: Self.frame(type, flags, stream, payload))
    }

    func call(_ path: String, _ text: String, stream: UInt32, _ fields: [(String, String)] = []) throws {
        try send(1, 4, stream, Self.headerBlock(path, fields))
        try send(0, 1, stream, Self.message(Array(text.utf8)))
    }

    /// The memory in use, without the fixed cost of the calls that the responder holds.
    var bufferedBytes: Int { responder.held.reduce(server.budget.usedBytes) { $0 - $1.account[.call] } }

    /// Until the account is closed, no call can exceed its share.
    func takeOverdraft() -> MemoryAccount {
        let account = MemoryAccount(ConnectionMemory(server.budget, of: channel))
        precondition(account.reserve(.response, server.budget.maxBytes))
        return account
    }

    /// Lets the memory budget grant what has waited.
    func runTimers() { channel.embeddedEventLoop.advanceTime(by: .milliseconds(500)) }

    /// The frames received since the last call, without SETTINGS, WINDOW_UPDATE and PING unless `all` is set.
    func frames(all: Bool = false) throws -> [TestFrame] {
        channel.embeddedEventLoop.run()
        while let buffer = try channel.readOutbound(as: ByteBuffer.self) { received.writeImmutableBuffer(buffer) }
        var frames: [TestFrame] = []
        while let (start, flags, stream) = received.getMultipleIntegers(
            at: received.readerIndex, as: (UInt32, UInt8, UInt32).self),
            var payload = received.getSlice(at: received.readerIndex + 9, length: Int(start >> 8))
        {
            received.moveReaderIndex(forwardBy: 9 + payload.readableBytes)
            var frame = TestFrame(
                type: UInt8(start & 0xff), flags: flags, stream: stream, payload: Array(buffer: payload))
            if frame.type == 1 {
                frame.fields = try decoder.decodeHeaders(from: &payload).map { "\($0.name): \($0.value)" }.joined(
                    separator: "\n")
            }
            frames.append(frame)
        }
        received.discardReadBytes()
        return all ? frames : frames.filter { ![4, 6, 8].contains($0.type) }
    }

    /// A call's DATA after the first length prefix, and its trailers, both as text.
    static func response(_ frames: [TestFrame], stream: UInt32) -> (text: String, trailers: String) {
        let data = frames.filter { $0.type == 0 && $0.stream == stream }.flatMap(\.payload)
        let last = frames.last { $0.type == 1 && $0.stream == stream && $0.flags & 1 == 1 }
        return (String(decoding: data.dropFirst(5), as: UTF8.self), last?.fields ?? "")
    }
}
