import HTTPTransport
import NIOCore

/// Queues requests that arrive before the member is ready. A request is dropped when its timeout, counted from arrival, expires
/// or when its client disconnects, so that it cannot take effect after the client has given up. Confined to the event loop.
package final class StartupQueue {
    /// The reason that a queued request is rejected.
    package enum Rejection {
        case queueFull
        case timedOut
        /// The client has half-closed the connection and may still read the response.
        case inputClosed
    }

    private struct Entry {
        let request: HTTPRequest
        let exchange: HTTPExchange
        let timer: Scheduled<Void>
        let reject: (Rejection) -> Void
    }

    private let loop: any EventLoop
    private let timeout: TimeAmount
    private var entries: [UInt64: Entry] = [:]
    private var queuedBytes = 0
    private var lastID: UInt64 = 0

    private let maxCount: Int
    private static let maxBytes = 16 << 20

    package init(loop: any EventLoop, timeoutMilliseconds: Int, maxCount: Int = 1024) {
        self.loop = loop
        self.maxCount = maxCount
        timeout = .milliseconds(Int64(timeoutMilliseconds))
    }

    package func enqueue(_ request: HTTPRequest, on exchange: HTTPExchange, reject: @escaping (Rejection) -> Void) {
        guard entries.count < maxCount, queuedBytes + request.byteCount <= Self.maxBytes else { return reject(.queueFull) }
        lastID += 1
        let id = lastID
        let queue = NIOLoopBound(self, eventLoop: loop)
        let timer = loop.scheduleTask(in: timeout) {
            if let entry = queue.value.removeEntry(id) { entry.reject(.timedOut) }
        }
        entries[id] = Entry(request: request, exchange: exchange, timer: timer, reject: reject)
        queuedBytes += request.byteCount
        exchange.onClose { [weak self] in _ = self?.removeEntry(id) }
        exchange.onInputClosed { [weak self] in self?.removeEntry(id)?.reject(.inputClosed) }
    }

    /// Dispatches the queued requests to `responder` in arrival order.
    package func drain(to responder: any HTTPResponder) {
        for id in entries.keys.sorted() {
            if let entry = removeEntry(id) { responder.respond(to: entry.request, on: entry.exchange) }
        }
    }

    private func removeEntry(_ id: UInt64) -> Entry? {
        guard let entry = entries.removeValue(forKey: id) else { return nil }
        queuedBytes -= entry.request.byteCount
        entry.timer.cancel()
        return entry
    }
}
