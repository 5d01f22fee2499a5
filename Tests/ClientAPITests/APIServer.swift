import APICommon
import ClientAPI
import Glibc
import HTTPTransport
import NIOCore
import NIOPosix
import ReplicaRuntime
import TestSupport
import V2Store
import V3API

/// Serves the client API over a `FakeReplica` on an ephemeral port.
final class APIServer: Sendable {
    let port: Int
    let peerPort: Int
    private let group: MultiThreadedEventLoopGroup
    private typealias State = NIOLoopBound<(replica: FakeReplica, router: ClientRouter, listeners: [Listener])>

    private let state: State

    /// - Parameter hasCheapHashes: Uses the lowest cost for password hashes. The real one is very slow in an
    ///   unoptimized build.
    init(
        _ configuration: ClientAPIConfiguration = ClientAPIConfiguration(),
        limits: HTTPServerLimits = HTTPServerLimits(), isReady: Bool = true, hasCheapHashes: Bool = true
    ) throws {
        group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let loop = group.next()
        let (state, ports) = try loop.flatSubmit { () -> EventLoopFuture<(State, [Int])> in
            let replica = FakeReplica()
            var configuration = configuration
            if hasCheapHashes { configuration.bcryptCost = 4 }
            let router = ClientRouter(
                configuration: configuration, loop: loop,
                shared: SharedClientState(maxJSONCalls: configuration.v3.maxJSONCalls))
            if isReady { router.startServing(replica) }
            let responders: [any HTTPResponder] = [
                router,
                PeerHandler(configuration: configuration) { PeerPortInfo(replica.status, members: replica.members) },
            ]
            let listeners = responders.map { Listener(responder: $0, limits: limits, loop: loop) }
            router.listener = listeners.first
            let state = State((replica: replica, router: router, listeners: listeners), eventLoop: loop)
            let ports = listeners.map { $0.bind(.tcp(host: "127.0.0.1", port: 0)).map { $0 ?? 0 } }
            return EventLoopFuture.whenAllSucceed(ports, on: loop).map { (state, $0) }
        }.wait()
        self.state = state
        port = ports[0]
        peerPort = ports[1]
    }

    deinit {
        let state = state
        state.eventLoop.execute { for listener in state.value.listeners { listener.close() } }
        group.shutdownGracefully { _ in }
    }

    func onLoop<Value: Sendable>(_ body: @escaping @Sendable (FakeReplica) -> Value) throws -> Value {
        let state = state
        return try state.eventLoop.submit { body(state.value.replica) }.wait()
    }

    /// Runs `body` with the router, for a server created with `isReady: false`.
    func withRouter(_ body: @escaping @Sendable (ClientRouter, FakeReplica) -> Void) throws {
        let state = state
        try state.eventLoop.submit { body(state.value.router, state.value.replica) }.wait()
    }

    /// Waits up to ten seconds for `condition` to hold for the client port's listener.
    func eventuallyAtListener(_ condition: @escaping @Sendable (Listener) -> Bool) throws -> Bool {
        let state = state
        for _ in 0..<1000 {
            if try state.eventLoop.submit({ condition(state.value.listeners[0]) }).wait() { return true }
            usleep(10_000)
        }
        return false
    }

    /// Waits up to five seconds for `condition` to hold.
    func eventually(_ condition: @escaping @Sendable (FakeReplica) -> Bool) throws -> Bool {
        for _ in 0..<500 {
            if try onLoop(condition) { return true }
            usleep(10_000)
        }
        return false
    }

    func client() throws -> RawClient { try RawClient(port: port) }

    /// Sends a request on a new connection and returns the whole response.
    func send(_ verb: String, _ target: String, form: String? = nil, fields: String = "") throws -> String {
        let client = try client()
        client.send(Self.request(verb, target, form: form, fields: fields))
        return try client.receiveResponse(isHead: verb == "HEAD")
    }

    static func request(_ verb: String, _ target: String, form: String? = nil, fields: String = "") -> String {
        let body = form ?? ""
        let type = form == nil ? "" : "Content-Type: application/x-www-form-urlencoded\r\n"
        let length = form == nil ? "" : "Content-Length: \(body.utf8.count)\r\n"
        return "\(verb) \(target) HTTP/1.1\r\nHost: localhost\r\n\(fields)\(type)\(length)\r\n\(body)"
    }
}

extension String {
    /// The body of an HTTP response.
    var body: String {
        guard let end = firstRange(of: "\n\n") else { return "" }
        return String(self[end.upperBound...])
    }

    var status: Int { Int(dropFirst(9).prefix(3)) ?? 0 }
}
