/// One connection's part of the `MemoryBudget`, and whether its client is making progress.
///
/// Closing the account releases everything and ignores later changes, so no charge outlives its connection.
/// Confined to the event loop.
package final class MemoryAccount {
    /// The accounts of the streams of one HTTP/2 connection. They share one allowance for overdrawing the budget.
    final class Group {
        fileprivate var backlogBytes = 0
    }

    package let budget: MemoryBudget
    /// See `MemoryBudget.bufferedBytes`.
    package private(set) var bufferedBytes = 0
    /// See `MemoryBudget.stateBytes`.
    package private(set) var stateBytes = 0

    /// Unsent buffers that the budget counts once for all connections.
    var sharedBytes = 0 {
        didSet { group?.backlogBytes += sharedBytes - oldValue }
    }
    private let group: Group?
    var evict: (() -> Void)?
    private var isClosed = false
    private var transferredBytes = 0
    private var slowSeconds = 0

    /// A connection with no larger backlog is not the cause of an exhausted budget.
    private static let smallBacklogBytes = 256 << 10
    private static let smallResponseBytes = 64 << 10
    /// The acknowledgement of a write fits into this size and is never rejected.
    private static let tinyResponseBytes = 4 << 10
    /// One value of etcd's default maximum size.
    private static let ordinaryResponseBytes = 2 << 20
    /// A connection is stalled after `stalledAfterSeconds` at a pace that would not drain its backlog in `maxDrainSeconds`.
    private static let maxDrainSeconds = 30
    private static let stalledAfterSeconds = 3

    package convenience init(budget: MemoryBudget) { self.init(budget: budget, group: nil) }

    init(budget: MemoryBudget, group: Group?) {
        self.budget = budget
        self.group = group
    }

    /// - Parameter bytes: negative to release.
    package func addBuffered(_ bytes: Int) {
        if bytes == 0 || isClosed { return }
        bufferedBytes += bytes
        group?.backlogBytes += bytes
        budget.addBuffered(bytes)
    }

    /// - Parameter bytes: negative to release.
    package func addState(_ bytes: Int) {
        if bytes == 0 || isClosed { return }
        stateBytes += bytes
        budget.addState(bytes)
    }

    package func close() {
        addBuffered(-bufferedBytes)
        addState(-stateBytes)
        isClosed = true
        evict = nil
        budget.unregister(self)
    }

    // MARK: Admission

    var backlogBytes: Int { bufferedBytes + sharedBytes }
    private var connectionBacklogBytes: Int { group?.backlogBytes ?? backlogBytes }

    /// Whether this many additional request bytes may be buffered.
    package func mayBuffer(_ bytes: Int) -> Bool {
        !budget.isExhausted || connectionBacklogBytes + bytes <= Self.smallBacklogBytes
    }

    /// Whether a response may be queued. A client without a backlog may overdraw the budget by a quarter for a single value.
    package func maySend(_ bytes: Int) -> Bool {
        if bytes <= Self.tinyResponseBytes || !budget.isExhausted { return true }
        guard connectionBacklogBytes <= Self.smallBacklogBytes else { return false }
        if bytes <= Self.smallResponseBytes { return true }
        return bytes <= Self.ordinaryResponseBytes && budget.usedBytes <= budget.maxBytes / 4 * 5
    }

    /// Whether a stream may produce its next message, whose size is not known yet. If not, see `MemoryBudget.retryLater`.
    package var mayStream: Bool { maySend(Self.ordinaryResponseBytes) }

    // MARK: Progress

    /// Records bytes that the client has sent or read.
    package func recordTransfer(_ bytes: Int) { transferredBytes &+= bytes }

    var isStalled: Bool { slowSeconds >= Self.stalledAfterSeconds }

    func resetProgress() { (transferredBytes, slowSeconds) = (0, 0) }

    /// Called once a second while memory is short.
    func measureProgress() {
        slowSeconds = backlogBytes / max(1, transferredBytes) > Self.maxDrainSeconds ? slowSeconds + 1 : 0
        transferredBytes = 0
    }
}
