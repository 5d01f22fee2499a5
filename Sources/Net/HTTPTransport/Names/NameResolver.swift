import Background
import NIOCore
import NIOPosix
import Synchronization

/// Runs each `NameLookup` on a thread of its own, so that a name without an answer delays no other name.
///
/// SwiftNIO's resolver runs one lookup at a time for each loop, and a lookup cannot be cancelled, so the retries for
/// one dead name would fill its queue. Here they share one lookup.
///
/// While the name server fails or is slow, the last answer is used (RFC 8767). A network fault that breaks the
/// connections between members often takes the name server with it, and in Kubernetes that may depend on this very
/// cluster.
package final class NameResolver: Sendable {
    package static let connections = NameResolver()
    /// For the links between members, whose handshake detects a wrong address. Kubernetes removes the name of a Pod
    /// that is not ready, which a member may become only through these links.
    package static let peers = NameResolver(keepsRemovedNames: true)
    /// Has its own limit, because the other side of a connection chooses these names.
    static let certificates = NameResolver()

    /// Each lookup takes a thread and a socket. Further ones wait.
    static let maxLookups = 64
    private static let maxWaiters = 16_384
    private static let maxAnswers = 4096
    /// The time for which a lookup is awaited if there is an earlier answer.
    private static let slow = TimeAmount.milliseconds(500)
    /// A slow answer may come after the caller's timeout each time, so it counts as current for this long.
    private static let retention = TimeAmount.seconds(10)

    private struct State {
        var waiters: [NameLookup: [EventLoopPromise<[String]>]] = [:]
        /// The last answers that were not empty.
        var answers: [NameLookup: (answer: [String], expiry: NIODeadline)] = [:]
    }

    private let state = Mutex(State())
    private let pool = BackgroundPool(name: "lookup", maxThreads: NameResolver.maxLookups)
    private let keepsRemovedNames: Bool
    private let run: @Sendable (NameLookup) -> [String]?

    /// - Parameter keepsRemovedNames: Whether the last answer is also used if the name server says that there is no
    ///   such record.
    init(keepsRemovedNames: Bool = false, run: @escaping @Sendable (NameLookup) -> [String]? = { $0.answer() }) {
        self.keepsRemovedNames = keepsRemovedNames
        self.run = run
    }

    /// - Returns: A future that never fails. The answer is empty if the lookup fails and there is no earlier one.
    func answer(_ lookup: NameLookup, for host: String = "", on loop: any EventLoop) -> EventLoopFuture<[String]> {
        let promise = loop.makePromise(of: [String].self)
        let start = NIODeadline.now()
        let (last, isWaiting) = state.withLock { state -> ([String], Bool) in
            let kept = state.answers[lookup]
            let last = kept?.answer ?? []
            if let kept, kept.expiry > start { return (last, false) }
            if let count = state.waiters[lookup]?.count {
                guard count < Self.maxWaiters else { return (last, false) }
            } else {
                pool.submit(from: Array("\(host):".utf8)) { self.complete(lookup, since: start) }
            }
            state.waiters[lookup, default: []].append(promise)
            return (last, true)
        }
        if !isWaiting {
            promise.succeed(last)
        } else if !last.isEmpty {
            // Only the first result of a promise counts.
            let timer = loop.scheduleTask(in: Self.slow) { promise.succeed(last) }
            promise.futureResult.whenComplete { _ in timer.cancel() }
        }
        return promise.futureResult
    }

    private func complete(_ lookup: NameLookup, since start: NIODeadline) {
        // Its callers have given up on a lookup that waited this long. Skipping it bounds the queue.
        let fresh = NIODeadline.now() - start < Self.retention ? run(lookup) : nil
        let now = NIODeadline.now()
        let (answer, waiters) = state.withLock { state -> ([String], [EventLoopPromise<[String]>]) in
            if let fresh, !fresh.isEmpty {
                if state.answers.count >= Self.maxAnswers, state.answers[lookup] == nil { _ = state.answers.popFirst() }
                state.answers[lookup] = (fresh, now - start > Self.slow ? now + Self.retention : .distantPast)
            } else if fresh != nil, !keepsRemovedNames {
                state.answers[lookup] = nil
            }
            return (state.answers[lookup]?.answer ?? [], state.waiters.removeValue(forKey: lookup) ?? [])
        }
        for waiter in waiters { waiter.succeed(answer) }
    }
}

/// The addresses of one host, for `ClientBootstrap.resolver`. The lookup starts at once.
package struct HostAddresses: Resolver, Sendable {
    package let all: EventLoopFuture<[String]>

    package init(_ host: String, from resolver: NameResolver = .connections, on loop: any EventLoop) {
        let isLiteral = (try? SocketAddress(ipAddress: host, port: 0)) != nil
        all = isLiteral ? loop.makeSucceededFuture([host]) : resolver.answer(.addresses(of: host), on: loop)
    }

    package func initiateAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> { addresses(.inet, port) }

    package func initiateAAAAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        addresses(.inet6, port)
    }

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
