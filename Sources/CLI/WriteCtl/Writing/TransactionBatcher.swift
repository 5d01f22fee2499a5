/// Groups steps into as few v3 transactions as the server accepts. Performs no I/O.
///
/// No API reports `--max-txn-ops` or `--max-request-bytes`. The limits therefore start at the most that any server
/// accepts, and shrink when it rejects a transaction.
struct TransactionBatcher {
    /// A step has three of the 16,384 operations that a request may have in all: a comparison, a write and a read.
    private var maxSteps = 16_384 / 3
    /// Below the largest `--max-request-bytes` that etcd recommends, 10 MiB.
    private var maxBytes = 7 << 20
    private static let defaultMaxTxnOps = 128
    private static let defaultMaxRequestBytes = 1536 << 10

    private var pending: ArraySlice<WriteStep> = []
    private var pendingBytes = 0

    mutating func add(_ step: WriteStep) {
        var step = step
        // A guard needs only the revision, and the limits do not count these values.
        step.current?.value = []
        step.laterChange = nil
        pending.append(step)
        pendingBytes += Self.bytes(step)
    }

    /// Removes and returns the next batch; nil if there is none, or if it has room for steps that are still to come.
    mutating func next(isLast: Bool) -> [WriteStep]? {
        guard !pending.isEmpty, isLast || pending.count > maxSteps || pendingBytes > maxBytes else { return nil }
        var batch = [WriteStep]()
        var bytes = 0
        while let step = pending.first, batch.isEmpty || batch.count < maxSteps && bytes + Self.bytes(step) <= maxBytes
        {
            batch.append(pending.removeFirst())
            bytes += Self.bytes(step)
        }
        pendingBytes -= bytes
        // A slice keeps the removed elements alive.
        if pending.startIndex > pending.count { pending = Array(pending)[...] }
        return batch
    }

    /// Returns steps that were not written to the front of the queue.
    mutating func putBack(_ steps: [WriteStep]) {
        pending = (steps + pending)[...]
        pendingBytes += steps.map(Self.bytes).reduce(0, +)
    }

    mutating func handleTooManyOperations(in batch: [WriteStep]) {
        maxSteps = max(batch.count / 2, batch.count > Self.defaultMaxTxnOps ? Self.defaultMaxTxnOps : 1)
        putBack(batch)
    }

    mutating func handleTooManyBytes(in batch: [WriteStep]) {
        maxBytes = batch.map(Self.bytes).reduce(0, +) / 2
        putBack(batch)
    }

    /// Whether a server with the default limits accepts the steps as one transaction.
    static func fitsDefaultLimits(_ steps: [WriteStep]) -> Bool {
        steps.count <= defaultMaxTxnOps && steps.map(bytes).reduce(0, +) <= defaultMaxRequestBytes
    }

    /// An upper bound for the step's share of the request.
    private static func bytes(_ step: WriteStep) -> Int { 200 + 3 * step.key.count + (step.target?.value.count ?? 0) }
}
