import Background
import NIOCore
import NIOPosix
import Synchronization

/// Runs each `NameLookup` on a thread of its own, so that a name without an answer delays no other name.
///
/// SwiftNIO's resolver runs one lookup at a time for each loop, and a lookup cannot be cancelled, so the retries for one dead
/// name would fill its queue. Here they share one lookup.
package final class NameResolver: Sendable {
    package static let connections = NameResolver()
    /// Has its own limit, because the other side of a connection chooses these names.
    static let certificates = NameResolver()

    /// Each lookup takes a thread and a socket. Further ones wait.
    static let maxLookups = 64
    private static let maxWaiters = 16_384
    /// A slow answer may come after the caller's timeout each time, so it is kept for the next attempt.
    private static let (slow, retention) = (TimeAmount.milliseconds(500), TimeAmount.seconds(10))

    private struct State {
        var waiters: [NameLookup: [EventLoopPromise<[String]>]] = [:]
        var slowAnswers: [NameLookup: (answer: [String], expiry: NIODeadline)] = [:]
    }

    private let state = Mutex(State())
    private let pool = BackgroundPool(name: "lookup", maxThreads: NameResolver.maxLookups)
    private let run: @Sendable (NameLookup) -> [String]

    init(run: @escaping @Sendable (NameLookup) -> [String] = { $0.run() }) { self.run = run }

    /// - Returns: A future that never fails. The answer is empty if the lookup fails.
    func answer(_ lookup: NameLookup, for host: String = "", on loop: any EventLoop) -> EventLoopFuture<[String]> {
        let (promise, start) = (loop.makePromise(of: [String].self), NIODeadline.now())
        let immediate = state.withLock { state -> [String]? in
            if let kept = state.slowAnswers[lookup], kept.expiry > start { return kept.answer }
            if let count = state.waiters[lookup]?.count {
                guard count < Self.maxWaiters else { return [] }
            } else {
                pool.submit(from: Array("\(host):".utf8)) { self.complete(lookup, since: start) }
            }
            state.waiters[lookup, default: []].append(promise)
            return nil
        }
        if let immediate { promise.succeed(immediate) }
        return promise.futureResult
    }

    private func complete(_ lookup: NameLookup, since start: NIODeadline) {
        // Its callers have given up on a lookup that waited this long. Skipping it bounds the queue.
        let answer = NIODeadline.now() - start < Self.retention ? run(lookup) : []
        let now = NIODeadline.now()
        let waiters = state.withLock { state in
            state.slowAnswers = state.slowAnswers.filter { $0.value.expiry > now }
            if !answer.isEmpty, now - start > Self.slow { state.slowAnswers[lookup] = (answer, now + Self.retention) }
            return state.waiters.removeValue(forKey: lookup) ?? []
        }
        for waiter in waiters { waiter.succeed(answer) }
    }
}

/// The addresses of one host, for `ClientBootstrap.resolver`. The lookup starts at once.
package struct HostAddresses: Resolver, Sendable {
    package let all: EventLoopFuture<[String]>

    package init(_ host: String, on loop: any EventLoop) {
        let isLiteral = (try? SocketAddress(ipAddress: host, port: 0)) != nil
        all = isLiteral ? loop.makeSucceededFuture([host]) : NameResolver.connections.answer(.addresses(of: host), on: loop)
    }

    package func initiateAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> { addresses(.inet, port) }

    package func initiateAAAAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> { addresses(.inet6, port) }

    package func cancelQueries() {}

    private func addresses(_ family: NIOBSDSocket.ProtocolFamily, _ port: Int) -> EventLoopFuture<[SocketAddress]> {
        // A later tick, so that the connector has issued both queries before it gets an answer.
        all.flatMap { [all] texts in
            all.eventLoop.submit {
                texts.compactMap { try? SocketAddress(ipAddress: $0, port: port) }.filter { $0.protocol == family }
            }
        }
    }
}
