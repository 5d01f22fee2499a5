import History
import Kubernetes
import Recovery

/// The search for the bursts of deletions that `etclitectl kube deleted` lists.
///
/// It decodes every change of an object, which is slow on a long history. It therefore runs in short steps, between which other
/// requests are served, and keeps its state, so that a later request reads only the new entries.
struct AccidentSearch {
    private static let stepDuration = Duration.milliseconds(250)
    private static let entriesPerRead: UInt64 = 500

    /// Newest first, as of the last search that reached the end.
    private(set) var bursts: [Burst] = []
    private let prefix: String
    private var log: DeletionLog
    /// The parts of the history that `log` has.
    private(set) var searched: [RetainedWindow] = []

    init(prefix: String) { (self.prefix, log) = (prefix, DeletionLog(prefix: prefix)) }

    /// Runs one step. Returns the progress in percent, or nil once `bursts` is complete.
    mutating func advance(in view: StoreView) throws(HistoryError) -> Int? {
        let windows = view.changes.windows.filter { $0.start.index <= view.lastIndex }
        if !canContinue(in: view) { self = AccidentSearch(prefix: prefix) }
        let (deadline, first) = (ContinuousClock.now + Self.stepDuration, windows.first?.start.index ?? 0)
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
