import Background
import Codec
import Glibc
import GoCompat
import HTTPTransport
import Logging
import NIOCore

/// Streams a file or a backup as a response body. Each chunk is read on the thread pool after the previous one has been
/// written to the socket.
///
/// Only a few such transfers may run at a time, so a slow client is disconnected when others are waiting for its slot.
package final class FileTransfer {
    private let source: CopySource
    private let exchange: HTTPExchange
    private let hasWaiter: () -> Bool
    private let done: () -> Void
    private var task: RepeatedTask?
    private var pace = TransferPace()
    private var sentBytes: UInt64 = 0
    private var isFinished = false

    private static let chunkBytes = 256 << 10

    /// - Parameters:
    ///   - exchange: An exchange whose headers have been sent, with the source's size as the content length.
    ///   - hasWaiter: Whether another request is waiting for this transfer to end. Polled at most once a second.
    ///   - done: Called exactly once, even if the client disconnects.
    package init(
        _ source: CopySource, on exchange: HTTPExchange, hasWaiter: @escaping () -> Bool, done: @escaping () -> Void
    ) {
        self.source = source
        self.exchange = exchange
        self.hasWaiter = hasWaiter
        self.done = done
    }

    package func start() {
        task = exchange.eventLoop.repeatTask(every: .seconds(1), evictIfSlow)
        sendNext()
    }

    private func evictIfSlow() {
        guard pace.isTooSlow(sentBytes), hasWaiter() else { return }
        exchange.abort()
        finish()
    }

    private func sendNext() {
        guard sentBytes < source.size else {
            exchange.endStream()
            return finish()
        }
        let source = source
        let offset = sentBytes
        let length = Int(min(UInt64(Self.chunkBytes), source.size - sentBytes))
        BackgroundPool.member.run(on: exchange.eventLoop) {
            ByteBuffer(bytes: try source.read(offset, length))
        } completion: { result in
            self.send((try? result.get()) ?? ByteBuffer())
        }
    }

    private func send(_ chunk: ByteBuffer) {
        guard chunk.readableBytes > 0 else {
            // The source is unreadable. The client sees a truncated response.
            exchange.abort()
            return finish()
        }
        sentBytes += UInt64(chunk.readableBytes)
        let transfer = NIOLoopBound(self, eventLoop: exchange.eventLoop)
        exchange.send(chunk) { isSent in
            if isSent { transfer.value.sendNext() } else { transfer.value.finish() }
        }
    }

    private func finish() {
        if isFinished { return }
        isFinished = true
        task?.cancel()
        done()
    }
}

extension CopySource {
    /// Logs who receives this copy of all keys and password hashes. Call it before the first byte, since a part may be
    /// all they want.
    ///
    /// - Parameter recipient: The address, with the user or the member if there is one.
    package func logDownload(by recipient: [UInt8], through route: String) {
        Logger(label: "etcdserver").notice(
            "sending a copy of the state (\(size) bytes) to \(GoFormat.quoted(recipient)) through \(route)")
    }

    /// The bytes of an open file, which the caller keeps open and closes.
    package init(descriptor: Int32, size: UInt64) {
        self.init(size: size) { offset, count in
            var bytes = [UInt8](repeating: 0, count: count)
            let result = pread(descriptor, &bytes, count, off_t(offset))
            guard result == count else { throw IOError(errnoCode: result < 0 ? errno : EIO, reason: "pread") }
            return bytes
        } close: {
        }
    }
}

/// Detects a client that downloads too slowly to keep others waiting.
package struct TransferPace {
    /// The byte count at the last check, and the number of consecutive checks with too little progress.
    private var sentBefore: UInt64 = 0
    private var slowSeconds = 0

    /// The slowest acceptable rate.
    private static let minBytesPerSecond: UInt64 = 256 << 10
    private static let maxSlowSeconds = 3

    package init() {}

    /// Call once a second.
    package mutating func isTooSlow(_ sentBytes: UInt64) -> Bool {
        slowSeconds = sentBytes - sentBefore < Self.minBytesPerSecond ? slowSeconds + 1 : 0
        sentBefore = sentBytes
        return slowSeconds >= Self.maxSlowSeconds
    }
}
