/// The MVCC store of the v3 API: defines what each command changes, rejects and reports, as in etcd.
///
/// The result depends only on the table, the revisions and the command, so all members that apply the same log have the
/// same store. Malformed requests (an empty key, a duplicate key in a transaction) are rejected before they get here.
/// If the table throws, a change may be partly written; the table's owner must roll it back, or stop, before it uses
/// the store again.
package struct MVCCStore<Table: MVCCTable> {
    package var table: Table
    /// The revision of the last change; 1 for a new store.
    package private(set) var current: Int64
    /// The compaction revision: reads at earlier revisions are rejected. 0 before the first compaction.
    package private(set) var compacted: Int64
    /// The revisions that a restore skipped. They had other contents in the old cluster, so reads at them are rejected
    /// too.
    package let skipped: Range<Int64>
    /// The size of the values that a transaction may keep (`keepsValue`) before its last one. They are all copied to
    /// memory. It decides which entries are rejected, so it is part of the log's format.
    package var maxKeptBytes = 16 << 20

    package init(table: Table, current: Int64 = 1, compacted: Int64 = 0, skipped: Range<Int64> = 0..<0) {
        self.table = table
        self.current = current
        self.compacted = compacted
        self.skipped = skipped
    }

    package var readableRevisions: ReadableRevisions {
        ReadableRevisions(current: current, compacted: compacted, skipped: skipped)
    }

    /// Runs all steps of a `ReadCursor`.
    package func read(_ operation: Operation) throws(Table.Failure) -> Result<OperationResult, MVCCError> {
        let cursor = ReadCursor(operation)
        cursor.begin(at: readableRevisions)
        var assembler = ResultAssembler()
        while true {
            switch try cursor.step(table) {
            case .success(let page): if let result = assembler.add(page) { return .success(result) }
            case .failure(let error): return .failure(error)
            }
        }
    }

    package struct Applied: Equatable, Sendable {
        package var outcome: Result<MVCCOutcome, MVCCError>
        /// The changes in the order in which they were applied. Each event carries its revision.
        package var events: [MVCCEvent] = []
        /// The deletions that `events` lacks.
        package var largeDeletions: [LargeDeletion] = []
    }

    /// Applies one command. A rejected command changes nothing. A command that changes keys advances the revision by
    /// one, regardless of how many keys it changes; only a revoke uses one revision per lease.
    ///
    /// - Parameters:
    ///   - wantsPrevious: Whether events include the previous states, with values.
    ///   - wantsRanges: Whether a client waits for the response. If not, its ranges and previous states are skipped;
    ///     they change nothing.
    ///   - maxResponseBytes: The limit for the response, and for the previous values of events. Later events have none.
    ///   - responseSlackBytes: The response may exceed its limit by this much, because keys can grow after the API has
    ///     measured them.
    package mutating func apply(
        _ command: MVCCCommand, wantsPrevious: Bool = false, wantsRanges: Bool = true, maxResponseBytes: Int = .max,
        responseSlackBytes: Int = 0
    ) throws(Table.Failure) -> Applied {
        var changes = Changes(
            revision: current + 1, previousBytesLeft: wantsPrevious ? maxResponseBytes : 0, wantsRanges: wantsRanges)
        switch command {
        case .operation(let operation):
            changes.allowance = ResponseAllowance(
                bytes: Int(clamping: UInt(maxResponseBytes) + UInt(responseSlackBytes)))
            let result = try apply(operation, &changes)
            if changes.hasUsedRevision { current = changes.revision }
            return Applied(
                outcome: changes.allowance.isExceeded ? .success(.responseTooLarge) : result.map { .operation($0) },
                events: changes.events, largeDeletions: changes.largeDeletions)
        case .compact(let revision):
            if revision <= compacted || revision <= 0 { return Applied(outcome: .failure(.compacted)) }
            if revision > current { return Applied(outcome: .failure(.futureRevision)) }
            try table.compact(to: revision)
            compacted = revision
            return Applied(outcome: .success(.compacted))
        case .forget: return Applied(outcome: .success(.compacted))
        case .grant(let lease, let seconds):
            if table.grantedTTL(ofLease: lease) != nil { return Applied(outcome: .failure(.leaseExists)) }
            table.grant(lease: lease, seconds: seconds)
            return Applied(outcome: .success(.granted(lease: lease, seconds: seconds)))
        case .revoke(let leases, _):
            var revoked: [Int64] = []
            for lease in leases where table.grantedTTL(ofLease: lease) != nil {
                try revokeLease(lease, &changes)
                revoked.append(lease)
            }
            return Applied(
                outcome: revoked.isEmpty ? .failure(.leaseNotFound) : .success(.revoked(leases: revoked)),
                events: changes.events,
                largeDeletions: changes.largeDeletions)
        case .checkpoint(var change):
            change.deadlines = change.deadlines.filter { table.grantedTTL(ofLease: $0.key) != nil }
            table.recordCheckpoint(change)
            return Applied(outcome: .success(.checkpointed(change)))
        }
    }

    /// Deletes all keys of a lease at one revision. A lease without keys does not advance the revision.
    private mutating func revokeLease(_ lease: Int64, _ changes: inout Changes) throws(Table.Failure) {
        let keys = try deleteIfLarge(.lease(lease), &changes) == nil ? table.keys(ofLease: lease) : []
        for key in keys {
            guard let old = try table.state(of: key, at: nil, withValue: changes.wantsPrevious) else { continue }
            try delete(old, &changes)
        }
        table.remove(lease: lease)
        if changes.hasUsedRevision {
            current = changes.revision
            changes.revision += 1
        }
    }
}

extension MVCCStore: Sendable where Table: Sendable {}

/// The changes that a command has made so far.
struct Changes {
    /// The revision of the next change.
    var revision: Int64
    var previousBytesLeft: Int
    let wantsRanges: Bool
    var allowance = ResponseAllowance(bytes: .max)
    var events: [MVCCEvent] = []
    var largeDeletions: [LargeDeletion] = []

    /// Whether a key has changed at `revision`.
    var hasUsedRevision: Bool { events.last?.state.modified == revision || largeDeletions.last?.revision == revision }
    /// Whether the next event includes the previous state.
    var wantsPrevious: Bool { previousBytesLeft > 0 }

    mutating func addEvent(_ state: KeyValue, isDeletion: Bool = false, previous: KeyValue?) {
        events.append(MVCCEvent(state, isDeletion: isDeletion, previous: wantsPrevious ? previous : nil))
        previousBytesLeft -= previous?.value.count ?? 0
    }
}
