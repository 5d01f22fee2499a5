import Codec
import History
import V2Store

/// How an entry ended. The raw values are stored (`log.outcome` in a segment); never renumber.
package enum EntryOutcome: UInt8, Sendable {
    case applied = 0
    /// A transaction took its failure branch, which may have changed keys.
    case comparisonFailed = 1
    case rejected = 2
    case denied = 3

    package init(_ outcome: AppliedOutcome) {
        switch outcome {
        case .mvcc(.success(.operation(.txn(succeeded: false, _))), _, _): self = .comparisonFailed
        case .rejected, .membershipRejected, .v2AuthRejected, .mvcc(.failure, _, _), .v3Auth(.failure): self = .rejected
        case .denied: self = .denied
        default: self = .applied
        }
    }
}

/// The data that the history needs from the apply thread beyond the write buffer. Previous values that the apply thread
/// has not loaded are read during the flush, while the state database still has them.
struct Recording: Sendable {
    struct Entry: Sendable {
        let entry: LogEntry
        let outcome: EntryOutcome
        /// The action of the entry's v2 changes, or of its v3 deletions.
        let action: ChangeAction
        /// The counters after the entry.
        let revision: Int64
        let keysIndex: UInt64
        /// The ends of the entry's parts of `nodes` and of `MVCCWriteBuffer.changes`.
        let nodesEnd: Int
        let changesEnd: Int
    }

    enum NodeChange: Sendable {
        case node(TreePath, keysIndex: UInt64, before: TreeNode?, after: TreeNode?)
        /// The stored nodes of a large subtree, by their offset in `WriteBuffer.deferredRemovals`.
        case storedSubtree(removal: Int, keysIndex: UInt64)
    }

    private(set) var entries: [Entry] = []
    private(set) var nodes: [NodeChange] = []
    /// The approximate size of what the write buffer does not count already.
    private(set) var bytes = 0
    /// The v2 index of the change that is being applied.
    var keysIndex: UInt64 = 0

    mutating func add(_ path: TreePath, before: TreeNode?, after: TreeNode?) {
        nodes.append(.node(path, keysIndex: keysIndex, before: before, after: after))
        bytes += 100 + (before?.value.count ?? 0) + (after == nil ? path.bytes.count : 0)
    }

    mutating func addStoredSubtree(removal: Int) {
        nodes.append(.storedSubtree(removal: removal, keysIndex: keysIndex))
    }

    /// - Parameter changes: The v3 changes of the write buffer so far.
    mutating func add(
        _ entry: LogEntry, _ outcome: AppliedOutcome, revision: Int64, keysIndex: UInt64, changes: [MVCCChange]
    ) {
        let recorded = Entry(
            entry: entry, outcome: EntryOutcome(outcome), action: Recording.action(entry, outcome), revision: revision,
            keysIndex: keysIndex, nodesEnd: nodes.count, changesEnd: changes.count)
        // The write buffer counts a value that was stored. That of a transaction may be in a branch that was not taken.
        let isStored =
            nodes.count > entries.last?.nodesEnd ?? 0
            || changes[(entries.last?.changesEnd ?? 0)...].contains { $0.value.count == entry.payload.value.count }
        bytes += entry.payload.size - (isStored && recorded.outcome == .applied ? entry.payload.value.count : 0)
        entries.append(recorded)
    }

    private static func action(_ entry: LogEntry, _ outcome: AppliedOutcome) -> ChangeAction {
        switch outcome {
        case .event(let event): event.isRefresh ? .refresh : ChangeAction(event.action)
        case .expired: .expire
        case .mvcc(.success(.revoked), _, _):
            if case .revoke(_, isExpiry: true) = MVCCCodec.decode(entry.payload) { .expire } else { .revoke }
        default: .delete
        }
    }
}

extension ChangeAction {
    package init(_ action: Event.Action) {
        switch action {
        case .set, .cluster: self = .set
        case .create: self = .create
        case .update: self = .update
        case .compareAndSwap: self = .compareAndSwap
        case .delete: self = .delete
        case .compareAndDelete: self = .compareAndDelete
        case .expire: self = .expire
        }
    }
}

extension KeyState {
    package init(_ node: TreeNode) {
        self.init(
            value: node.value, created: Int64(clamping: node.created), modified: Int64(clamping: node.modified),
            isDirectory: node.isDirectory, expiration: node.expiration)
    }
}

extension ClockStep {
    /// Nil if the entry is of another kind.
    package init?(_ entry: LogEntry) {
        guard let size = ClockCodec.decode(entry.payload)?.step else { return nil }
        self.init(index: entry.index.value, time: entry.payload.time, size: size)
    }
}
