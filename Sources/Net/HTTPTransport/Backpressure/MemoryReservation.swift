/// Admission for work that is about to allocate much. Releasing the last reference frees it, or ends its wait.
///
/// Confined to the event loop.
package final class MemoryReservation {
    /// Each purpose has its own share and queue, so ordinary requests and huge ones cannot starve each other.
    package enum Purpose: Int, CaseIterable {
        /// A request, from its first byte to its response.
        case requestBody, largeRequestBody
        /// Conversion between JSON and protobuf.
        case requestDecoding, responseEncoding
        /// A response, until its last byte is sent. Its length comes first, so all of it is in memory before any is sent.
        case response, largeResponse

        /// The largest body that a request within etcd's default size limit can have, even as JSON.
        static let maxOrdinaryBodyBytes = 3 << 20

        package static func forRequestBody(bytes: Int) -> Purpose {
            bytes <= maxOrdinaryBodyBytes ? .requestBody : .largeRequestBody
        }

        /// A page of a Kubernetes list counts as an ordinary response.
        package static func forResponse(bytes: Int) -> Purpose { bytes <= 8 << 20 ? .response : .largeResponse }

        /// - Parameter bytes: The client memory that calls and watches leave free.
        func share(of bytes: Int) -> Int {
            switch self {
            case .requestBody: bytes / 16
            case .largeRequestBody: bytes / 8
            case .requestDecoding, .responseEncoding, .response: bytes / 4
            case .largeResponse: bytes / 8 * 5
            }
        }
    }

    package var pace = ClientPace()
    private let budget: MemoryBudget
    private let purpose: Purpose
    private let address: [UInt8]
    private var bytes = 0
    private var resume: (() -> Void)?

    /// Creates an empty reservation for the client at `address`, which decides its turn.
    package init(in budget: MemoryBudget, for purpose: Purpose, address: [UInt8]) {
        (self.budget, self.purpose, self.address) = (budget, purpose, address)
    }

    deinit { budget.pool.release(ObjectIdentifier(self), for: purpose, from: address) }

    package var isWaiting: Bool { resume != nil }
    package var delaysOthers: Bool { !isWaiting && budget.pool.hasWaiters(for: purpose) }

    /// Whether the transfer must end: others wait, it would take over two minutes, and slow clients hold all that they may.
    /// Called once a second.
    package func isTooSlow(isWaitingForClient: Bool) -> Bool {
        pace.isStalled(isWaitingForClient: isWaitingForClient && delaysOthers, minBytes: bytes / 12)
            && !budget.pool.admitSlow(ObjectIdentifier(self), for: purpose, from: address)
    }

    /// Enlarges the reservation, which must not be waiting.
    ///
    /// - Returns: False if it has to wait, which has no timeout. `resume` is retained, and called in a later tick.
    package func grow(to count: Int, resume: @escaping () -> Void) -> Bool {
        guard count > bytes else { return true }
        bytes = count
        let onGrant = budget.onLoop { [weak self] in
            let resume = self?.resume.take()
            resume?()
        }
        let claim = MemoryPool.Claim(id: ObjectIdentifier(self), address: address, bytes: count, onGrant: onGrant)
        if budget.pool.submit(claim, for: purpose) { return true }
        self.resume = resume
        budget.checkPressure()
        return false
    }
}
