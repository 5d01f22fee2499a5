import GoCompat
import History
import Presentation
import Recovery

/// The state that the clients of the old cluster will see after a restore from an archive.
struct RestorePreview {
    let plan: ArchiveRestore
    let marksCompacted: Bool

    private var revision: UInt64 { UInt64(clamping: plan.target.revision).addingSaturating(plan.bump) }
    private var keysIndex: UInt64 { plan.target.keysIndex.addingSaturating(plan.bump) }
    private var discardedEntries: UInt64 { plan.newest.index - plan.target.index }

    var table: [(String, String)] {
        let (target, newest) = (plan.target, plan.newest)
        func bumped(_ old: some BinaryInteger, _ new: UInt64) -> String {
            plan.bump == 0 ? "\(old) (not bumped)" : "\(old), bumped to \(new)"
        }
        let discarded =
            discardedEntries == 0
            ? "nothing that the archive has; writes after its last entry are lost"
            : "\(discardedEntries) later \(discardedEntries == 1 ? "entry" : "entries"), up to \(newest.label), revision "
                + "\(newest.revision) and v2 index \(newest.keysIndex)"
        return [
            ("timeline", "\(plan.timeline)"), newest.archiveEndRow, ("clients will see", "the keys as of \(target.label)"),
            ("revision", bumped(target.revision, revision)), ("v2 index", bumped(target.keysIndex, keysIndex)),
            ("discarded", discarded), ("v3 watchers", v3Watchers), ("v2 watchers", v2Watchers),
            ("leases", "those of that moment return, and expire unless renewed; those granted later are gone"),
        ]
    }

    private var v3Watchers: String {
        let old = plan.target.revision
        if marksCompacted { return "get \"compacted\" for revisions before \(revision), and must list again" }
        let later =
            plan.bump == 0
            ? "those that have seen a later one MISS CHANGES until they are restarted"
            : "those that have seen a later one get \"compacted\", and must list again"
        return "the revisions up to \(old) are kept; \(later)"
    }

    private var v2Watchers: String {
        let cleared = "get error 401 (event index cleared), and must read again"
        return plan.bump == 0 ? "\(cleared); those beyond index \(keysIndex) MISS CHANGES until they are restarted" : cleared
    }

    /// The flags that give another member the same state, even if the archive has grown meanwhile.
    var flagsForOtherMembers: String {
        "--timeline \(plan.timeline) --to \(plan.target.index) --bump-revision \(plan.bump)"
            + (marksCompacted ? " --mark-compacted" : "")
    }

    func json(isDryRun: Bool) -> JSONValue {
        [
            "timeline": "\(plan.timeline)", "restoredTo": plan.target, "archiveEnd": plan.newest,
            "archiveEndAgeSeconds": plan.newest.ageSeconds, "bump": plan.bump, "revision": revision, "v2Index": keysIndex,
            "discardedEntries": discardedEntries, "dryRun": isDryRun, "markCompacted": marksCompacted,
        ]
    }
}

extension UInt64 {
    fileprivate func addingSaturating(_ other: UInt64) -> UInt64 { self + Swift.min(other, .max - self) }
}
