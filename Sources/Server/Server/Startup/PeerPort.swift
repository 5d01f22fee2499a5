import ClientAPI
import HTTPTransport
import NIOCore
import PeerTransport
import Recovery

/// The peer port, whose answers depend on how far the start has got. Until the first phase, HTTP requests wait for at most
/// the request timeout, and Raft connections are closed.
///
/// `@unchecked Sendable`: the variables are accessed only on the event loop.
final class PeerPort: HTTPResponder, @unchecked Sendable {
    enum Phase {
        /// Every request gets a 503, so that no caller waits for a member that is joining or healing.
        case unavailable
        /// It tells the other initial members that this one waits for them.
        case bootstrapping(BootstrapQuorum, ClientAPIConfiguration)
        /// It tells that this member is empty, and notes the Raft connections of members with data.
        case joining(JoiningMember)
        case importing(ImportVote, onRead: () -> Void)
        case restoring(RestoreEndpoint)
        case serving(any HTTPResponder, raft: SecondaryProtocol?)
    }

    private let loop: any EventLoop
    private let queue: StartupQueue
    /// Nil if the port is not bound.
    private var listener: Listener?
    private var handler: (any HTTPResponder)?

    /// Call it on the event loop.
    init(loop: any EventLoop, timeoutMilliseconds: Int) {
        self.loop = loop
        queue = StartupQueue(loop: loop, timeoutMilliseconds: timeoutMilliseconds)
    }

    /// Returns the listener, which the caller binds. Call it on the event loop.
    func makeListener(limits: HTTPServerLimits, budget: MemoryBudget) -> Listener {
        let listener = Listener(responder: self, limits: limits, loop: loop, budget: budget)
        listener.logRejectedHandshakes(endpoint: "peer")
        listener.secondaryProtocol = PeerLinks.unavailable
        self.listener = listener
        return listener
    }

    /// Blocks the main thread until the phase has begun. `makePhase` runs on the event loop.
    func enter(_ makePhase: @escaping @Sendable () throws -> Phase) throws {
        try loop.submit { self.begin(try makePhase()) }.wait()
    }

    private func begin(_ phase: Phase) {
        let next: any HTTPResponder
        switch phase {
        case .unavailable: next = PortHandler.unavailable
        case .bootstrapping(let quorum, let api): next = quorum.makeHandler(api)
        case .joining(let member):
            next = member.makeHandler()
            acceptRaft(with: member.calls.secondaryProtocol)
        case .importing(let vote, let onRead): next = vote.makeHandler(next: PortHandler.unavailable, onRead: onRead)
        case .restoring(let endpoint): next = endpoint
        case .serving(let member, let raft):
            next = member
            acceptRaft(with: raft)
        }
        handler = next
        queue.drain(to: next)
    }

    /// Call it on the event loop.
    func acceptRaft(with raft: SecondaryProtocol?) { listener?.secondaryProtocol = raft }

    func respond(to request: HTTPRequest, on exchange: HTTPExchange) {
        if let handler { return handler.respond(to: request, on: exchange) }
        queue.enqueue(request, on: exchange) { _ in exchange.respond(.serviceUnavailable, nil) }
    }

    /// Accepts no further connection. Call it on the event loop.
    func drain() { listener?.drain() }

    /// Blocks the main thread.
    func close() throws { try loop.submit { self.listener.take()?.close() }.wait() }
}
