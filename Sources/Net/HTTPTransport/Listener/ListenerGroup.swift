import NIOCore
import Synchronization

/// The listeners that serve one port from several event loops, one on each. Connections are assigned to the loops in turn when
/// they are accepted, and the limits apply to all of them together.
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

    /// Counts `channel` until it closes. Returns false, and does not count it, if it exceeds `limit` and `isExempt` says no.
    func admit(_ channel: any Channel, limit: Int, orIf isExempt: () -> Bool) -> Bool {
        guard connectionCount.add(1, ordering: .relaxed).newValue <= limit || isExempt() else {
            connectionCount.subtract(1, ordering: .relaxed)
            return false
        }
        channel.closeFuture.whenComplete { _ in self.connectionCount.subtract(1, ordering: .relaxed) }
        return true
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
