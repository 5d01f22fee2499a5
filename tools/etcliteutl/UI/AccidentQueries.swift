import FoundationEssentials
import GoCompat
import History
import Kubernetes
import OperatorText
import Presentation
import Recovery
import StorageFiles

/// The page's queries about bursts of deletions. A burst is identified by the log index at which it began.
struct AccidentQueries {
    private static let burstsPerPage = 50
    private static let objectsPerPage = 200
    private static let namesPerTitle = 2

    let scope: UIScope
    let search: AccidentSearch

    /// The bursts from the one with the ID `start` on, newest first, and the limits of the search.
    func list(from start: UInt64?) -> JSONValue {
        let rest = search.bursts.drop { $0.first.index > start ?? .max }
        return [
            "items": rest.prefix(Self.burstsPerPage).map(row),
            "next": rest.dropFirst(Self.burstsPerPage).first.map { "\($0.first.index)" }, "searched": coverage,
            "warnings": warnings,
        ]
    }

    /// The objects of one burst: each one that a request named, and then those that it took along.
    func objects(of id: UInt64?, from start: UInt64?) throws(StorageError) -> JSONValue {
        guard let burst = search.bursts.first(where: { $0.first.index == id }) else {
            throw .rejected("the history has changed; choose Now to read it again")
        }
        var seen: Set<ObjectKey> = []
        let all = burst.deletions.flatMap { $0.removals.enumerated() }.filter { seen.insert($0.element.key).inserted }
        let rest = all.dropFirst(Int(clamping: start ?? 0))
        let rows = rest.prefix(Self.objectsPerPage).map { offset, removal in
            scope.item(removal.change.key, isDirectory: false).adding([
                "isRoot": offset == 0, "index": removal.change.index,
            ])
        }
        return UIScope.page(rows, next: rows.count < rest.count ? JSONValue("\(rest.startIndex + rows.count)") : nil)
    }

    private var coverage: String {
        guard scope.view.kind.hasHistory, let first = search.searched.first, let last = search.searched.last else {
            return "This source has no history. Select an object to get the command that brings it back."
        }
        return "Searched from \(first.start.text) to \(last.end.text). Later deletions are not listed."
    }

    private var warnings: [String] {
        let view = scope.view
        let now = Int64(Date().timeIntervalSince1970 * 1e9)
        var warnings = zip(search.searched, search.searched.dropFirst()).map {
            "Deletions in the gap from \($0.end.text) to \($1.start.text) are not listed."
        }
        if let newest = search.bursts.first, newest.deletions.contains(where: { $0.mayBeRunning(at: now) }) {
            warnings.append(
                "The newest burst may still be going on. Without --until, its command follows it to its end.")
        }
        return warnings
            + view.excluded.all.map { "The recorder left out the keys that begin with \(SafeText.escaped($0))." }
    }

    private func row(_ burst: Burst) -> JSONValue {
        // The deletions that took the most along describe a burst best.
        let names = burst.deletions.sorted { $0.removals.count > $1.removals.count }.prefix(Self.namesPerTitle).map {
            SafeText.shortened("\($0.root.node.key.qualifiedResource) \($0.root.node.key.qualifiedName)", to: 100)
        }
        let title = names.joined(separator: ", ") + (names.count < burst.deletions.count ? ", …" : "")
        let counts = SafeText.shortened(
            burst.counts.map { "\($0.count) \($0.resource)" }.joined(separator: ", "), to: 2000)
        return [
            "id": burst.first.index, "time": TimeText.json(burst.first.time), "title": SafeText.escaped(title.utf8),
            "counts": SafeText.escaped(counts.utf8), "objects": burst.objectCount, "isUndone": burst.isUndone,
            "command": UndoAdvice(scope: scope).command(["kube", "undelete"] + burst.arguments),
        ]
    }
}

/// The search for the bursts of deletions that `etclitectl kube deleted` lists.
///
/// It decodes every change of an object, which is slow on a long history. It therefore runs in short steps, between
/// which other requests are served, and keeps its state, so that a later request reads only the new entries.
struct AccidentSearch {
    private static let stepDuration = Duration.milliseconds(250)
    private static let entriesPerRead: UInt64 = 500

    /// Newest first, as of the last search that reached the end.
    private(set) var bursts: [Burst] = []
    private let prefix: String
    private var log: DeletionLog
    /// The parts of the history that `log` has.
    private(set) var searched: [RetainedWindow] = []

    init(prefix: String) {
        self.prefix = prefix
        log = DeletionLog(prefix: prefix)
    }

    /// Runs one step. Returns the progress in percent, or nil once `bursts` is complete.
    mutating func advance(in view: StoreView) throws(HistoryError) -> Int? {
        let windows = view.changes.windows.filter { $0.start.index <= view.lastIndex }
        if !canContinue(in: view) { self = AccidentSearch(prefix: prefix) }
        let deadline = ContinuousClock.now + Self.stepDuration
        let first = windows.first?.start.index ?? 0
        // A read that fails has added only some of its changes, so the next step starts again.
        var parts = searched
        searched = []
        for window in windows {
            if parts.last.map({ $0.end.index < window.start.index }) ?? true {
                if let last = parts.last { log.addGap(after: last.end.index) }
                parts.append(RetainedWindow(start: window.start, end: window.start))
            }
            let last = min(window.end.index, view.lastIndex)
            while let start = parts.last?.end.index, start < last {
                let end = start + min(Self.entriesPerRead, last - start)
                for keys in log.lastingKeys {
                    try view.changes.visitChanges(of: keys, after: start, upTo: end) {
                        log.add($0)
                        return true
                    }
                }
                parts[parts.count - 1].end = try view.changes.position(at: end)
                guard end < last, ContinuousClock.now > deadline else { continue }
                searched = parts
                return Int(UInt128(end - first) * 100 / UInt128(view.lastIndex - first))
            }
        }
        // Retention may have removed the oldest entries since they were read.
        searched = zip(windows, parts).map { RetainedWindow(start: $0.start, end: $1.end) }
        bursts = DeletionSelection().bursts(in: log.deletions().filter { $0.root.change.index > first }).reversed()
        return nil
    }

    /// False if the gaps have changed, or if the directory has another history now, as after a restore.
    private func canContinue(in view: StoreView) -> Bool {
        let windows = view.changes.windows
        guard let end = searched.last?.end, (try? view.changes.position(at: end.index)) == end else { return false }
        return windows[0].start.index >= searched[0].start.index
            && windows.dropFirst().map(\.start).filter { $0.index <= end.index } == searched.dropFirst().map(\.start)
    }
}
