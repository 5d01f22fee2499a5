import FoundationEssentials
import GoCompat
import History
import HistoryStore
import Presentation
import Recovery
import StateTransfer

extension HistoryReplay.Report {
    var json: JSONValue {
        let origin: JSONValue =
            switch start {
            case .empty: ["start": "empty"]
            case .base(let base): ["start": "base", "base": base.path]
            case .storedState: ["start": "storedTree"]
            }
        return origin.adding([
            "startIndex": start.index, "replayed": replayed, "appliedIndex": state.applied.index.value,
            "stateHash": state.hash.hex, "comparedEntries": comparisons.entries, "comparedHashes": comparisons.hashes,
            "lastComparedHashIndex": comparisons.lastHashIndex,
        ])
    }

    var startText: String {
        switch start {
        case .empty: "the first entry"
        case .base(let base): "the base snapshot \(base.path)"
        case .storedState(let index): "the state database at index \(index), because the log was compacted"
        }
    }

    /// Says what the result was compared with.
    var verificationText: String {
        var compared: [String] = []
        if let last = comparisons.lastHashIndex {
            let hashes = count(comparisons.hashes, "recorded state hash", plural: "recorded state hashes")
            compared.append("reproduced \(hashes) (the last at index \(last))")
        }
        if comparisons.entries > 0 {
            compared.append(
                "reproduced the recorded counters of \(count(comparisons.entries, "entry", plural: "entries"))")
        }
        if comparisons.includesStoredState {
            compared.append("the state hash and counters match the source's state database at its applied index")
        }
        if compared.isEmpty {
            compared.append("not compared: no recorded state or readable state database lies on the way")
        }
        return (compared + ["the keys add up to the final state hash"]).joined(separator: "; ")
    }
}

extension HistoryPosition {
    /// By this host's clock; nil if no entry had a time.
    var ageSeconds: Int64? { time == 0 ? nil : Int64(Date().timeIntervalSince1970 - Double(time) / 1e9) }

    /// The row for the last entry of an archive. Only its age shows that the archive is no longer fed.
    var archiveEndRow: (String, String) {
        let age = ageSeconds.map { GoFormat.duration(.seconds(abs($0))) + ($0 < 0 ? " in the future" : " ago") }
        return ("archive ends", "\(age ?? "at an unknown time"), at \(label)")
    }
}

/// For example `1 segment` or `2 segments`.
func count(_ number: some BinaryInteger, _ noun: String, plural: String? = nil) -> String {
    "\(number) \(number == 1 ? noun : plural ?? noun + "s")"
}

/// For example `25 kB` or `2.1 MB`.
func sizeText(_ bytes: some BinaryInteger) -> String { GoFormat.size(Int64(clamping: bytes)) }

/// The state that the clients of the old cluster will see after a restore from an archive.
struct RestorePreview {
    let plan: ArchiveRestore
    let member: Restore

    var warning: String? { member.start(from: plan.target.counters).warning }
    private var start: Counters { member.start(from: plan.target.counters).counters }
    private var revision: UInt64 { start.revision }
    private var keysIndex: UInt64 { start.keysIndex }
    private var bump: UInt64 { revision - plan.target.counters.revision }
    private var marksCompacted: Bool { member.marksCompacted }
    private var discardedEntries: UInt64 { plan.newest.index - plan.target.index }

    var table: [(String, String)] {
        let target = plan.target
        let newest = plan.newest
        func bumped(_ old: some BinaryInteger, _ new: UInt64) -> String {
            bump == 0 ? "\(old) (not bumped)" : "\(old), bumped to \(new)"
        }
        let discarded =
            discardedEntries == 0
            ? "nothing that the archive has; writes after its last entry are lost"
            : "\(count(discardedEntries, "later entry", plural: "later entries")), up to \(newest.label), revision "
                + "\(newest.revision) and v2 index \(newest.keysIndex)"
        return [
            ("timeline", "\(plan.timeline)"), newest.archiveEndRow,
            ("clients will see", "the keys as of \(target.label)"),
            ("revision", bumped(target.revision, revision)), ("v2 index", bumped(target.keysIndex, keysIndex)),
            ("discarded", discarded), ("v3 watchers", v3Watchers), ("v2 watchers", v2Watchers),
            ("leases", leases),
        ]
    }

    private var leases: String {
        (bump == 0 ? "those of that point in time return" : "those of up to a minute end, and the others return")
            + "; those granted later are gone"
    }

    private var v3Watchers: String {
        let old = plan.target.revision
        if marksCompacted { return "get \"compacted\" for revisions before \(revision), and must list again" }
        let later =
            bump == 0
            ? "those that have seen a later one MISS CHANGES until they are restarted"
            : "those that have seen a later one get \"compacted\", and must list again"
        return "the revisions up to \(old) are kept, back to any earlier restore; \(later)"
    }

    private var v2Watchers: String {
        let cleared = "get error 401 (event index cleared), and must read again"
        return bump == 0
            ? "\(cleared); those beyond index \(keysIndex) MISS CHANGES until they are restarted" : cleared
    }

    /// The flags that give another member the same state, even if the archive has grown meanwhile.
    var flagsForOtherMembers: String {
        "--timeline \(plan.timeline) --to \(plan.target.index)" + (member.bump.map { " --bump-revision \($0)" } ?? "")
            + (marksCompacted ? " --mark-compacted" : "")
    }

    func json(isDryRun: Bool) -> JSONValue {
        [
            "timeline": "\(plan.timeline)", "restoredTo": plan.target, "archiveEnd": plan.newest,
            "archiveEndAgeSeconds": plan.newest.ageSeconds, "bump": bump, "revision": revision,
            "v2Index": keysIndex,
            "discardedEntries": discardedEntries, "dryRun": isDryRun, "markCompacted": marksCompacted,
        ]
    }
}
