/// Memory of the `MemoryBudget` set aside for work that is about to allocate it. Released with the last reference.
///
/// Confined to the event loop.
package final class MemoryReservation {
    /// Each purpose has its own first-come, first-served queue, so that ordinary requests do not wait behind huge ones.
    package enum Purpose: Int, CaseIterable {
        /// The copies that are made of an HTTP request body between its first byte and its response.
        case requestBody, largeRequestBody
        /// Conversion between JSON and protobuf.
        case requestDecoding, responseEncoding
        /// A list that is being assembled. gRPC sends the length first, so all of it is in memory before any is sent.
        case response, largeResponse

        /// The largest body that a request within etcd's default size limit can have, even as JSON.
        static let maxOrdinaryBodyBytes = 3 << 20

        static func forRequestBody(bytes: Int) -> Purpose { bytes <= maxOrdinaryBodyBytes ? .requestBody : .largeRequestBody }

        /// A page of a Kubernetes list counts as an ordinary response.
        package static func forResponse(bytes: Int) -> Purpose { bytes <= 16 << 20 ? .response : .largeResponse }
    }

    let purpose: Purpose
    private let budget: MemoryBudget
    private var bytes: Int

    init(_ budget: MemoryBudget, _ purpose: Purpose, bytes: Int) {
        self.budget = budget
        self.purpose = purpose
        self.bytes = budget.cappedCharge(bytes)
        budget.addReserved(self.bytes, for: purpose)
    }

    deinit { budget.addReserved(-bytes, for: purpose) }

    /// Enlarges the reservation of a response that was underestimated.
    ///
    /// - Returns: False if other responses need the memory; `resume` is called when the reservation has grown.
    package func grow(to count: Int, resume: @escaping () -> Void) -> Bool {
        guard count > bytes else { return true }
        let charge = budget.cappedCharge(count)
        budget.addReserved(charge - bytes, for: purpose)
        bytes = charge
        return true
    }
}
