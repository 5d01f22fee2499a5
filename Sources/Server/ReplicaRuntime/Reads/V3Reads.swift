import MVCC
import ReplicaCore

/// Tracks pending reads of the MVCC store and other requests that wait for ReadIndex.
///
///     serializable    goes directly to the apply thread
///     linearizable    waits for ReadIndex (`awaitReadIndex` → `release`), then goes to the apply thread
struct V3Reads {
    enum Request {
        case operation(Operation, (MVCCResult<OperationResult>) -> Void)
        /// Only waits until the read index is applied on this member.
        case barrier((Unavailable?) -> Void)
        /// Confirms the leadership before this member expires leases.
        case leaseExpiry
    }

    /// A request that waits for ReadIndex.
    struct Unconfirmed {
        let number: UInt64
        /// Monotonic nanoseconds.
        let start: Int64
        fileprivate let request: Request
    }

    enum Released {
        case dispatch(number: UInt64, Operation)
        case completed(DeferredCallback)
        case leaseExpiry
        /// The client has disconnected, or the number belongs to a v2 read.
        case notPending
    }

    private var unconfirmed: WaitList<Unconfirmed>
    /// Reads dispatched to the apply thread.
    private var dispatched: [UInt64: (MVCCResult<OperationResult>) -> Void] = [:]
    private let maxPending: Int

    init(maxPending: Int) {
        self.maxPending = maxPending
        unconfirmed = WaitList(maxPending: maxPending)
    }

    /// Returns false if too many reads are pending.
    mutating func dispatch(_ number: UInt64, _ completion: @escaping (MVCCResult<OperationResult>) -> Void) -> Bool {
        guard dispatched.count < maxPending else { return false }
        dispatched[number] = completion
        return true
    }

    /// Returns nil if the client is no longer waiting.
    mutating func complete(_ number: UInt64, _ result: MVCCResult<OperationResult>) -> DeferredCallback? {
        dispatched.removeValue(forKey: number).map { .v3Read(Reply($0, result)) }
    }

    /// Returns false if too many reads are pending.
    mutating func awaitReadIndex(_ number: UInt64, _ request: Request, start: Int64, timeout: Int64) -> Bool {
        guard !unconfirmed.isFull else { return false }
        unconfirmed.add(number, deadline: start + timeout, Unconfirmed(number: number, start: start, request: request))
        return true
    }

    /// Releases a request whose read index has been applied.
    mutating func release(_ number: UInt64) -> Released {
        guard let pending = unconfirmed.remove(number) else { return .notPending }
        switch pending.request {
        case .operation(let operation, let completion):
            // The read was already admitted, so the limit does not apply.
            dispatched[number] = completion
            return .dispatch(number: number, operation)
        case .barrier(let completion): return .completed(.other { completion(nil) })
        case .leaseExpiry: return .leaseExpiry
        }
    }

    mutating func fail(_ number: UInt64, _ reason: Unavailable) -> DeferredCallback? {
        unconfirmed.remove(number).flatMap { Self.failure(of: $0, reason) }
    }

    /// Removes the requests that have timed out. The caller fails each with `failure(of:_:)`.
    mutating func takeTimedOut(at now: Int64) -> [Unconfirmed] { unconfirmed.removeExpired(at: now) }

    static func failure(of pending: Unconfirmed, _ reason: Unavailable) -> DeferredCallback? {
        switch pending.request {
        case .operation(_, let completion): .v3Read(Reply(completion, .unavailable(reason)))
        case .barrier(let completion): .other { completion(reason) }
        case .leaseExpiry: nil
        }
    }

    /// Withdraws a read whose client has disconnected. Returns true if its ReadIndex request can be dropped.
    mutating func withdraw(_ number: UInt64) -> Bool {
        if unconfirmed.remove(number) != nil { return true }
        dispatched[number] = nil
        return false
    }

    mutating func failAll(_ reason: Unavailable) -> [DeferredCallback] {
        let pending = dispatched.sorted { $0.key < $1.key }.map(\.value)
        dispatched = [:]
        return unconfirmed.removeAll().compactMap { Self.failure(of: $0, reason) }
            + pending.map { .v3Read(Reply($0, .unavailable(reason))) }
    }
}
