/// A store of keys with revisions and its rules: what each command does, refuses and reports (spec v3.md §3, 5).
///
/// A pure function of what is in the table, the revisions and the command, so that every member that applies the same log holds the same
/// store. What only the form of a request can be wrong with (no key, a key twice in a transaction) was refused before it got here. When the
/// table throws, a change may have been written in part; the owner of the table takes it back (or stops) before it uses the store again.
package struct RevisionStore<Table: RevisionTable> {
    package var table: Table
    /// The revision of the last change; 1 for a store that nobody has touched.
    package private(set) var current: Int64
    /// Reads before it are refused; 0 as long as nothing was compacted.
    package private(set) var compacted: Int64

    package init(table: Table, current: Int64 = 1, compacted: Int64 = 0) {
        self.table = table
        self.current = current
        self.compacted = compacted
    }

    package struct Applied: Equatable, Sendable {
        package var outcome: Result<RevisionOutcome, RevisionRefusal>
        /// What changed, in the order in which it did; each event bears its revision.
        package var events: [RevisionEvent] = []
    }

    /// Applies one command. A refusal leaves everything as it was. A command that changes a key moves the revision by one, however many it
    /// changes; only ended leases take one each.
    ///
    /// - Parameters:
    ///   - wantsPrevious: events are to bear the states before them, with their values.
    ///   - wantsRanges: a client waits for the response, with its ranges and previous states; they change nothing.
    ///   - maxResponseBytes: nil: the operation's own limit.
    package mutating func apply(
        _ command: RevisionCommand, wantsPrevious: Bool = false, wantsRanges: Bool = true, maxResponseBytes: Int? = nil
    ) throws(Table.Failure) -> Applied {
        var changes = Changes(revision: current + 1, wantsPrevious: wantsPrevious, wantsRanges: wantsRanges)
        switch command {
        case .operation(let operation):
            changes.allowance = ResponseAllowance(bytes: maxResponseBytes ?? operation.maxResponseBytes)
            let result = try apply(operation, &changes)
            if !changes.events.isEmpty { current = changes.revision }
            if changes.allowance.isExceeded { return Applied(outcome: .success(.responseTooLarge), events: changes.events) }
            return Applied(outcome: result.map { .operation($0) }, events: changes.events)
        case .compact(let revision):
            if revision <= compacted || revision <= 0 { return Applied(outcome: .failure(.compacted)) }
            if revision > current { return Applied(outcome: .failure(.futureRevision)) }
            try table.compact(to: revision)
            compacted = revision
            return Applied(outcome: .success(.compacted))
        case .grant(let lease, let seconds):
            if table.seconds(ofLease: lease) != nil { return Applied(outcome: .failure(.leaseExists)) }
            table.grant(lease: lease, seconds: seconds)
            return Applied(outcome: .success(.granted(lease: lease, seconds: seconds)))
        case .revoke(let leases, _):
            var ended: [Int64] = []
            for lease in leases where table.seconds(ofLease: lease) != nil {
                try end(lease, &changes)
                ended.append(lease)
            }
            return Applied(outcome: ended.isEmpty ? .failure(.leaseNotFound) : .success(.revoked(leases: ended)), events: changes.events)
        case .checkpoint(var change):
            change.deadlines = change.deadlines.filter { table.seconds(ofLease: $0.key) != nil }
            table.record(change)
            return Applied(outcome: .success(.checkpointed(change)))
        }
    }

    /// All keys of a lease go at one revision; without keys there is none.
    private mutating func end(_ lease: Int64, _ changes: inout Changes) throws(Table.Failure) {
        let keys = try table.keys(ofLease: lease)
        for key in keys {
            guard let old = try table.state(of: key, at: nil, withValue: changes.wantsPrevious) else { continue }
            try delete(old, &changes)
        }
        table.end(lease: lease)
        if changes.events.last?.state.modified == changes.revision {
            current = changes.revision
            changes.revision += 1
        }
    }
}

extension RevisionStore: Sendable where Table: Sendable {}

/// What a command has changed so far.
struct Changes {
    /// That of the next change.
    var revision: Int64
    let wantsPrevious: Bool
    let wantsRanges: Bool
    var allowance = ResponseAllowance(bytes: .max)
    var events: [RevisionEvent] = []
}
