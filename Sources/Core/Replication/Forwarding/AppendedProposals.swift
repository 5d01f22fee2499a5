import Codec
import Raft

/// Local proposals that this member appended as leader and has not applied yet. The outcome of each is decided by the
/// entry that is committed at its index.
///
/// ```
///   the index is applied with this entry      done
///   the index is applied with another entry   lost: another leader has overwritten it
///   an entry of a later term is applied       lost: all committed entries of an older term precede the first
///   at a lower index                                committed entry of a newer one (Leader Completeness, thesis §3.6)
/// ```
struct AppendedProposals: Sendable {
    /// Proposals that were appended together, at consecutive indexes.
    fileprivate struct Run: Sendable {
        var first: Index
        var term: Term
        var payloads: [EntryPayload]

        var last: Index { Index(first.value + UInt64(payloads.count) - 1) }
    }

    private var runs = Queue<Run>()

    var isEmpty: Bool { runs.isEmpty }

    mutating func add(_ payloads: [EntryPayload], at first: Index, term: Term) {
        if !payloads.isEmpty { runs.append(Run(first: first, term: term, payloads: payloads)) }
    }

    /// Returns the proposals that are lost now that all entries up to `position` are applied. `termAt` looks up terms
    /// in the log.
    mutating func handleApplied(_ position: LogPosition, _ termAt: (Index) -> Term?) -> [EntryPayload] {
        var lost: [EntryPayload] = []
        while let run = runs.first {
            if run.first <= position.index { lost += run.lost(upTo: min(run.last, position.index), termAt) }
            let rest = run.payloadsAfter(position.index)
            if !rest.isEmpty, run.term >= position.term {
                if run.first <= position.index {
                    runs[0] = Run(first: position.index.next, term: run.term, payloads: rest)
                }
                break
            }
            // The run is finished, or its remaining entries can never be committed.
            lost += rest
            runs.removeFirst()
        }
        return lost
    }

    mutating func removeAll() { runs.removeAll() }
}

extension AppendedProposals.Run {
    /// Returns the proposals up to `end` that were overwritten by other entries.
    fileprivate func lost(upTo end: Index, _ termAt: (Index) -> Term?) -> [EntryPayload] {
        // Log Matching: two logs that agree on an entry agree on all earlier ones.
        if termAt(end) == term { return [] }
        var lost: [EntryPayload] = []
        for (offset, payload) in payloads.enumerated() {
            let index = Index(first.value + UInt64(offset))
            // An unknown term means that the entry is no longer in the log, so its outcome is unknown.
            guard index <= end, let found = termAt(index) else { break }
            if found != term { lost.append(payload) }
        }
        return lost
    }

    fileprivate func payloadsAfter(_ index: Index) -> [EntryPayload] {
        index < first ? payloads : Array(payloads.dropFirst(Int(index.value - first.value) + 1))
    }
}
