import HTTPTransport
import NIOCore
import ReplicaCore

/// Queues requests that arrive before the member is ready. A request is dropped when its timeout, counted from arrival,
/// expires or when its client disconnects, so that it cannot take effect after the client has given up. The limit on
/// connections and the memory budget bound the queue, as they do for requests in service. Confined to the event loop.
package final class StartupQueue {
    private struct Entry {
        let request: HTTPRequest
        let exchange: HTTPExchange
        let timer: Scheduled<Void>
        let reject: (Unavailable) -> Void
    }

    private let loop: any EventLoop
    private let timeout: TimeAmount
    private var entries: [UInt64: Entry] = [:]
    private var lastID: UInt64 = 0

    package init(loop: any EventLoop, timeoutMilliseconds: Int) {
        self.loop = loop
        timeout = .milliseconds(Int64(timeoutMilliseconds))
    }

    package func enqueue(_ request: HTTPRequest, on exchange: HTTPExchange, reject: @escaping (Unavailable) -> Void) {
        lastID += 1
        let id = lastID
        let timer = loop.assumeIsolated().scheduleTask(in: timeout) { () -> Void in
            self.removeEntry(id)?.reject(.timedOut)
        }
        entries[id] = Entry(request: request, exchange: exchange, timer: timer, reject: reject)
        exchange.onClose { [weak self] in _ = self?.removeEntry(id) }
        // A client that has half-closed the connection may still read the response.
        exchange.onInputClosed { [weak self] in self?.removeEntry(id)?.reject(.noLeader) }
    }

    /// Dispatches the queued requests to `responder` in arrival order.
    package func drain(to responder: any HTTPResponder) {
        for id in entries.keys.sorted() {
            if let entry = removeEntry(id) { responder.respond(to: entry.request, on: entry.exchange) }
        }
    }

    private func removeEntry(_ id: UInt64) -> Entry? {
        guard let entry = entries.removeValue(forKey: id) else { return nil }
        entry.timer.cancel()
        return entry
    }
}
