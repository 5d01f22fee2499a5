import Glibc
import HTTPTransport
import NIOConcurrencyHelpers
import NIOCore
import NIOPosix
import TLS
import TestSupport

/// Responds with a summary of the request, or with the behavior that the target selects.
final class EchoResponder: HTTPResponder {
    var held: [HTTPExchange] = []
    var closedCount = 0
    var inputClosedCount = 0
    /// Whether `onClose` was called from within `push`.
    var wasInterrupted = false
    private var isPushing = false
    var ticks = 0
    var loopTicks = 0
    private var isLoopTickPending = false

    func respond(to request: HTTPRequest, on exchange: HTTPExchange) {
        let target = request.target
        switch target {
        case "/hold":
            exchange.onInputClosed { [self] in inputClosedCount += 1 }
            held.append(exchange)
        case "/release":
            exchange.respond(.ok, .text, body: ByteBuffer(string: "released \(held.count)"))
            for exchange in held { exchange.respond(.ok, .text, body: ByteBuffer(string: "held")) }
            held = []
        case "/turn":
            // Counts event-loop ticks: the task runs before the next request only if the connection yields.
            if !isLoopTickPending {
                isLoopTickPending = true
                let responder = NIOLoopBound(self, eventLoop: exchange.eventLoop)
                exchange.eventLoop.execute {
                    responder.value.isLoopTickPending = false
                    responder.value.loopTicks += 1
                }
            }
            pause(milliseconds: 1)
            exchange.respond(.ok, .text, body: ByteBuffer(string: "turn"))
        case "/stream":
            exchange.startStream(.ok, .json)
            exchange.push(ByteBuffer(string: "one\n"))
            exchange.push(ByteBuffer(string: "two\n"))
            exchange.endStream()
        case "/file":
            // Sent in two parts, the second after the client's half-close has arrived.
            exchange.startStream(.ok, .json, contentLength: 3_000_007)
            exchange.send(ByteBuffer(repeating: 0x61, count: 3_000_000)) { _ in }
            let rest = NIOLoopBound(exchange, eventLoop: exchange.eventLoop)
            exchange.eventLoop.scheduleTask(in: .milliseconds(50)) {
                rest.value.send(ByteBuffer(string: "the end")) { _ in rest.value.endStream() }
            }
        case "/watch":
            exchange.onClose { [self] in closedCount += 1 }
            exchange.startStream(.ok, .json)
            held.append(exchange)
        case "/tick", "/large-tick":
            // One chunk and one flush per stream, as for an event with many watchers.
            ticks += 1
            let size = target == "/tick" ? 10 : 100_000
            let chunk = ByteBuffer(repeating: UInt8(ascii: "a") + UInt8(ticks % 26), count: size)
            for exchange in held {
                exchange.push(chunk)
                exchange.flush()
            }
            exchange.respond(.ok, .text, body: ByteBuffer(string: "tick"))
        case "/flood":
            // Pushes until the transport closes the connection, which bounds the unread bytes.
            exchange.onClose { [self] in if isPushing { wasInterrupted = true } }
            isPushing = true
            defer { isPushing = false }
            exchange.startStream(.ok, .json)
            let chunk = ByteBuffer(repeating: 0x61, count: 100_000)
            var pushed = 0
            while exchange.push(chunk), pushed < 100_000 { pushed += 1 }
            closedCount = pushed
        case "/large":
            exchange.respond(.ok, .text, body: ByteBuffer(repeating: 0x61, count: 3_000_000))
        case "/huge":
            exchange.respond(.ok, .text, body: ByteBuffer(repeating: 0x61, count: 40_000_000))
        case "/page":
            // Nearly the largest response that is sent in one write, with a different letter each time.
            ticks += 1
            exchange.respond(
                .ok, .text, body: ByteBuffer(repeating: UInt8(ascii: "a") + UInt8(ticks % 26), count: 15_000))
        case "/client":
            exchange.respond(.ok, .text, body: ByteBuffer(bytes: request.remoteAddress))
        case "/nothing":
            exchange.respond(.noContent, nil)
        default:
            let summary = "\(request.verb) \(target) \(request.bodyState) \(request.body.readableBytes)"
            let fields = request.bytes(of: .contentType).map { [("X-Type", String(decoding: $0, as: UTF8.self))] } ?? []
            exchange.respond(.ok, .text, body: ByteBuffer(string: summary), fields: fields)
        }
    }
}

/// A listener with its own port and thread.
final class TestServer: Sendable {
    let port: Int
    /// Differs from `port` behind a tunnel.
    let listenerPort: Int
    private let group: MultiThreadedEventLoopGroup
    private let state: NIOLoopBound<(Listener, EchoResponder)>
    /// Set if the port uses TLS while the test's clients use plaintext.
    private let tunnel: TLSTunnel?
    private let files: TestCertificateFiles?

    /// - Parameter isEncrypted: Uses TLS behind a tunnel, so that `port` still accepts plain sockets.
    convenience init(
        _ limits: HTTPServerLimits = HTTPServerLimits(), host: String = "127.0.0.1", isEncrypted: Bool = false
    )
        throws
    {
        let files = isEncrypted ? try TestCertificateFiles() : nil
        let security: PortSecurity =
            try files.map { .encrypted(try $0.policy("server", trustsTestCA: false)) } ?? .plaintext
        try self.init(limits, host: host, security, files)
    }

    convenience init(_ security: PortSecurity, _ limits: HTTPServerLimits = HTTPServerLimits()) throws {
        try self.init(limits, host: "127.0.0.1", security, nil)
    }

    private init(_ limits: HTTPServerLimits, host: String, _ security: PortSecurity, _ files: TestCertificateFiles?)
        throws
    {
        group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let loop = group.next()
        let (state, port) = try loop.flatSubmit {
            () -> EventLoopFuture<(NIOLoopBound<(Listener, EchoResponder)>, Int)> in
            let responder = EchoResponder()
            let listener = Listener(responder: responder, limits: limits, loop: loop)
            let state = NIOLoopBound((listener, responder), eventLoop: loop)
            return listener.bind(.tcp(host: host, port: 0), security).map { (state, $0 ?? 0) }
        }.wait()
        self.state = state
        self.files = files
        listenerPort = port
        tunnel = try files.map { try TLSTunnel(to: port, $0.policy(nil)) }
        self.port = tunnel?.port ?? port
    }

    deinit {
        let state = state
        state.eventLoop.execute { state.value.0.close() }
        group.shutdownGracefully { _ in }
    }

    func onLoop<Value: Sendable>(_ body: @escaping @Sendable (Listener, EchoResponder) -> Value) throws -> Value {
        let state = state
        return try state.eventLoop.submit { body(state.value.0, state.value.1) }.wait()
    }

    /// Blocks the event loop during `body`, so that it sees everything that arrives meanwhile in one tick.
    func whileLoopIsBlocked<Value>(_ body: () throws -> Value) throws -> Value {
        let mayResume = ConditionLock(value: false)
        let isBlocked = ConditionLock(value: false)
        state.eventLoop.execute {
            isBlocked.lock()
            isBlocked.unlock(withValue: true)
            mayResume.lock(whenValue: true)
            mayResume.unlock()
        }
        isBlocked.lock(whenValue: true)
        isBlocked.unlock()
        defer {
            mayResume.lock()
            mayResume.unlock(withValue: true)
        }
        return try body()
    }

    /// Waits up to 15 seconds for `condition`.
    func eventually(_ condition: @escaping @Sendable (Listener, EchoResponder) -> Bool) throws -> Bool {
        for _ in 0..<1500 {
            if try onLoop(condition) { return true }
            pause(milliseconds: 10)
        }
        return false
    }

    /// Moves the listener's clock forward by one second.
    func skipSecond() throws { try onLoop { listener, _ in listener.skipSecond() } }

    /// Like `eventually`, but first skips up to ten seconds. The total stays below the shortest default timeout of an
    /// open connection, so that only the timeout under test can expire.
    func afterTimeout(_ condition: @escaping @Sendable (Listener, EchoResponder) -> Bool) throws -> Bool {
        for _ in 0..<10 {
            if try onLoop(condition) { return true }
            try skipSecond()
            pause(milliseconds: 10)
        }
        return try eventually(condition)
    }

    func client() throws -> RawClient { try RawClient(port: port) }
}

func pause(milliseconds: UInt32) { usleep(milliseconds * 1000) }

/// Sends on its own thread, for data that does not fit into the buffers of the two sockets.
final class BackgroundSender {
    private var thread = pthread_t()

    init(_ client: RawClient, _ text: String) {
        let work = Unmanaged.passRetained(Work(client, text))
        pthread_create(
            &thread, nil,
            { work in
                let work = Unmanaged<Work>.fromOpaque(work!).takeRetainedValue()
                work.client.send(work.text)
                return nil
            }, work.toOpaque())
    }

    func join() { pthread_join(thread, nil) }

    private final class Work {
        let client: RawClient
        let text: String

        init(_ client: RawClient, _ text: String) {
            self.client = client
            self.text = text
        }
    }
}
