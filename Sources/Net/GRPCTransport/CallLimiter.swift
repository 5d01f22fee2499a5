import HTTPTransport
import NIOCore

/// Classes of calls whose responses may be large. On a connection, a call waits only for calls of its own class.
package enum CallClass: Int, CaseIterable {
    /// Usually short responses that need a quorum first, such as linearizable reads and transactions.
    case consensus
    /// Short responses that this member serves alone (serializable reads), even while the others are blocked.
    case local
    /// Range responses, which may be as large as the store.
    case largeResponse
}

/// Limits the calls of one class that are in flight on a connection to what its client can be expected to read soon. Otherwise a
/// client that sends a thousand requests and reads nothing would make the server buffer a thousand responses.
///
/// The expected response size is the larger of the last response and half the previous estimate, so a few small responses raise
/// the limit.
struct CallLimiter {
    struct QueuedCall {
        /// Holds the request in `queuedMessage`.
        let call: GRPCCall
        let serve: (ByteBuffer) -> Void
    }

    private var inFlight = 0
    private var expectedBytes = Self.maxExpectedBytes
    /// A floor for the estimate, because large responses may follow small ones.
    private let minExpectedBytes: Int
    var waiting = CircularBuffer<QueuedCall>()

    private static let maxBytes = 16 << 20
    private static let maxExpectedBytes = 1 << 20
    /// This many calls are always admitted, so that one large response does not block the others.
    private static let minCalls = 4

    init(_ callClass: CallClass) { minExpectedBytes = callClass == .largeResponse ? Self.maxExpectedBytes : 32 << 10 }

    func hasCapacity(in budget: MemoryBudget) -> Bool {
        inFlight < Self.minCalls || inFlight * expectedBytes < Self.maxBytes && !budget.isExhausted
    }

    mutating func begin() { inFlight += 1 }

    mutating func end(sent bytes: Int) {
        inFlight -= 1
        expectedBytes = max(bytes, expectedBytes / 2, minExpectedBytes)
    }
}
