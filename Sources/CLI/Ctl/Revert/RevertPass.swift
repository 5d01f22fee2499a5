import History
import MVCC

/// One pass over the keys that changed after `--to` and up to `--until`, a page at a time.
///
/// The history also gives each key's present state, so the cost depends on the changed keys and not on the size of the store.
struct RevertPass {
    let history: HistoryClient
    let keys: KeySelection
    let to: UInt64
    let until: UInt64
    let options: RevertPlanner.Options
    /// Nanoseconds since 1970 UTC.
    let now: () -> Int64

    /// Reports what a revert would do at `history.now`.
    func preview(_ writer: inout some RevertWriter, report: RevertReport) async throws {
        try await visitSteps(&writer, isWriting: false) { step, _ in report.add(step) }
    }

    /// Plans again, because the preview kept nothing, and writes. A key that has changed since is at most a conflict.
    func write(_ writer: inout some RevertWriter, report: RevertReport) async throws {
        let previewed = history.now.index
        try await visitSteps(&writer, isWriting: true) { step, writer in
            guard step.status == .planned else { return report.add(step, isExpected: step.laterChange?.index ?? 0 <= previewed) }
            try await writer.write(step) { report.add($0) }
        }
        try await writer.finish { report.add($0) }
    }

    private func visitSteps<Writer: RevertWriter>(
        _ writer: inout Writer, isWriting: Bool, _ body: (RevertStep, inout Writer) async throws -> Void
    ) async throws {
        var planner = RevertPlanner(options)
        var remaining: KeySelection? = keys
        while let selection = remaining {
            let page = try await history.differences(of: selection, after: to, upTo: until)
            remaining = page.next.map(keys.resuming)
            let undone = page.differences.filter { !$0.isUnchanged }
            guard let last = undone.last else { continue }
            // The guard "absent" also holds for a key that was created and deleted again. Only the history shows that.
            if isWriting { try await history.refresh() }
            let leases = try await writer.liveLeases(among: Set(undone.compactMap(\.before?.lease)).subtracting([0]))
            var later = DifferencePage(next: undone[0].key)
            var position = 0
            for difference in undone {
                while let next = later.next, next.compareBytes(to: difference.key) <= 0 {
                    var rest = keys.resuming(at: difference.key)
                    rest.range.end = .before(last.key + [0])
                    (later, position) = (try await history.differences(of: rest, after: until, upTo: history.now.index), 0)
                }
                let following = later.differences[position...].firstIndex { $0.key.compareBytes(to: difference.key) >= 0 }
                position = following ?? later.differences.count
                let match = later.differences[position...].first.flatMap { $0.key == difference.key ? $0.last : nil }
                let change = try await completed(match, for: difference)
                for step in planner.add(difference, later: change, liveLeases: leases, now: now()) {
                    try await body(step, &writer)
                }
            }
        }
        for step in planner.finish() { try await body(step, &writer) }
    }

    /// A difference omits the state before its last change. The planner needs it if a v2 node changed its kind and is gone now.
    private func completed(_ later: KeyChange?, for undone: KeyDifference) async throws -> KeyChange? {
        guard var later, later.after == nil, let before = undone.before, let after = undone.after,
            before.isDirectory != after.isDirectory
        else { return later }
        let key = KeySelection(keys.space, KeyRange(later.key))
        try await history.visitChanges(of: key, after: max(later.index, 1) - 1, upTo: later.index) { changes in
            later = changes.last ?? later
            return true
        }
        return later
    }
}
