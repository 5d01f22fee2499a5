import NIOCore
import Synchronization

/// The listeners that serve one port from several event loops, one on each. Connections are assigned to the loops in
/// turn when they are accepted, and the limits apply to all of them together.
package final class ListenerGroup: Sendable {
    let loops: any EventLoopGroup
    let loopCount: Int
    /// The number of open connections on all loops.
    private let connectionCount = Atomic(0)
    private let listeners = Mutex<[NIOLoopBound<Listener>]>([])

    package init(loops: any EventLoopGroup) {
        self.loops = loops
        loopCount = loops.makeIterator().reduce(0) { count, _ in count + 1 }
    }

    func add(_ listener: Listener) {
        let bound = NIOLoopBound(listener, eventLoop: listener.loop)
        listeners.withLock { $0.append(bound) }
    }

    /// The listener of the calling loop.
    var current: Listener? { listeners.withLock { $0.first { $0.eventLoop.inEventLoop } }?.value }

    /// Counts `channel` until it closes. Returns the number of connections with it.
    func count(_ channel: any Channel) -> Int {
        channel.closeFuture.whenComplete { _ in self.connectionCount.subtract(1, ordering: .relaxed) }
        return connectionCount.add(1, ordering: .relaxed).newValue
    }

    /// Closes the oldest idle connection of all loops, because a client can leave all of its own on one. False if there
    /// is none.
    func evictOldestIdle(on loop: any EventLoop) -> EventLoopFuture<Bool> {
        let all = listeners.withLock { $0 }
        let times = all.map { listener in
            listener.eventLoop.submit { listener.value.oldestIdle?.idleSince ?? .distantFuture }
        }
        return EventLoopFuture.whenAllSucceed(times, on: loop).flatMap { times in
            guard let (listener, time) = zip(all, times).min(by: { $0.1 < $1.1 }), time != .distantFuture else {
                return loop.makeSucceededFuture(false)
            }
            // Another new connection may have taken that place meanwhile.
            return listener.eventLoop.submit { listener.value.evictOldestIdle() }.hop(to: loop).flatMap { isEvicted in
                isEvicted ? loop.makeSucceededFuture(true) : self.evictOldestIdle(on: loop)
            }
        }
    }
}

/// Passes each read of a connection through `Listener.aroundInput`. First in the pipeline.
final class InputObserver: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let listener: Listener

    init(_ listener: Listener) { self.listener = listener }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        listener.aroundInput {
            // The hook may have closed this very connection.
            if context.channel.isActive { context.fireChannelRead(data) }
        }
    }
}
