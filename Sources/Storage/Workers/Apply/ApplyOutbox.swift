import ReplicaCore

/// Collects the results of the apply thread, so that the event loop gets them in order and with few wake-ups.
package final class ApplyOutbox {
    package static let largeResultBytes = 1 << 16

    private let host: any WorkerHost
    private var messages: [LoopMessage] = []

    init(host: any WorkerHost) { self.host = host }

    /// A large result is posted immediately. Clients can request large listings faster than the loop can send them.
    func append(_ message: LoopMessage, bytes: Int = 0) {
        messages.append(message)
        if bytes > Self.largeResultBytes { postWithBackpressure(bytes: bytes) }
    }

    func post() { host.post(exchange(&messages, with: [])) }
    func postWithBackpressure(bytes: Int) { host.postWithBackpressure(exchange(&messages, with: []), bytes: bytes) }
}
