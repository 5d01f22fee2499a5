import NIOCore
import Primitives

/// Queues outbound plaintext in front of the TLS handler. Confined to the event loop.
///
/// NIOSSL copies everything it is given and keeps a buffer as large as its largest write. This handler therefore passes
/// on one small chunk each time the socket has accepted the previous one; until then, bodies stay shared between
/// connections.
final class TLSWriteBuffer: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private let queue = WorkQueue<(bytes: ByteBuffer, promise: EventLoopPromise<Void>?)>()
    /// The number of queued writes that have been flushed and may be sent.
    private var flushedCount = 0
    /// Bytes that have not been passed to the TLS handler yet.
    private(set) var queuedBytes = 0
    /// False from the time the queue exceeds the high watermark until it is empty.
    private(set) var isWritable = true
    private var isPumping = false

    /// With TLS overhead a chunk fits into 32 KiB, the size of the buffer that NIOSSL then retains.
    private static let chunkBytes = 30 << 10
    /// After this many bytes the handler yields the event loop to other connections.
    private static let maxBytesPerTick = 1 << 20

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        let buffer = unwrapOutboundIn(data)
        queue.append((buffer, promise))
        queuedBytes += buffer.readableBytes
        if queuedBytes > HTTPServerLimits.writeHighWatermark { isWritable = false }
    }

    func flush(context: ChannelHandlerContext) {
        flushedCount = queue.count
        pump(context)
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if context.channel.isWritable {
            pump(context)
            if queuedBytes == 0 { isWritable = true }
        }
        context.fireChannelWritabilityChanged()
    }

    func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        if mode == .all { failQueuedWrites() }
        context.close(mode: mode, promise: promise)
    }

    func channelInactive(context: ChannelHandlerContext) {
        failQueuedWrites()
        context.fireChannelInactive()
    }

    func handlerRemoved(context: ChannelHandlerContext) { failQueuedWrites() }

    private func pump(_ context: ChannelHandlerContext) {
        if isPumping { return }
        isPumping = true
        defer { isPumping = false }
        var remainingBytes = Self.maxBytesPerTick
        while flushedCount > 0, context.channel.isWritable {
            guard remainingBytes > 0 else {
                return context.eventLoop.assumeIsolated().execute {
                    self.pump(context)
                    self.notifyIfDrained(context)
                }
            }
            remainingBytes -= writeChunk(context)
            context.flush()
        }
        notifyIfDrained(context)
    }

    private func notifyIfDrained(_ context: ChannelHandlerContext) {
        guard !isWritable, queuedBytes == 0, context.channel.isWritable else { return }
        isWritable = true
        context.fireChannelWritabilityChanged()
    }

    private func writeChunk(_ context: ChannelHandlerContext) -> Int {
        var remainingBytes = Self.chunkBytes
        while flushedCount > 0, remainingBytes > 0, var first = queue.popFirst() {
            var next = first
            if first.bytes.readableBytes > remainingBytes, let chunk = first.bytes.readSlice(length: remainingBytes) {
                next = (chunk, nil)
                queue.prepend(first)
            } else {
                flushedCount -= 1
            }
            remainingBytes -= next.bytes.readableBytes
            queuedBytes -= next.bytes.readableBytes
            context.write(wrapOutboundOut(next.bytes), promise: next.promise)
        }
        return max(1, Self.chunkBytes - remainingBytes)
    }

    private func failQueuedWrites() {
        let dropped = queue.removeAll()
        flushedCount = 0
        queuedBytes = 0
        for entry in dropped { entry.promise?.fail(ChannelError.ioOnClosedChannel) }
    }
}
