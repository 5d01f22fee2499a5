import GoCompat
import History
import Kubernetes
import OperatorText
import Presentation
import Recovery

/// The page's queries about time.
struct TimelineQueries {
    private static let bars = 160
    private static let ticks = 4

    let scope: UIScope

    /// The changes of the selection in equal intervals of time over the window, and the times that label the axis.
    func timeline() throws(HistoryError) -> JSONValue {
        let (start, end) = (scope.window.lowerBound, scope.window.upperBound)
        var axis = TimeAxis(scope.view.changes)
        let bounds = try axis.divide(scope.window, into: Self.bars)
        let buckets: [JSONValue] = try scope.view.activity(of: scope.keys, between: bounds.map(\.index)).map {
            ["start": $0.start, "end": $0.end, "written": $0.written, "removed": $0.removed]
        }
        let ticks = stride(from: 0, to: bounds.count, by: Self.bars / Self.ticks).map { TimeText.json(bounds[$0].time) ?? .null }
        return [
            "source": scope.view.path, "windows": scope.changes.windows, "start": start, "end": end, "buckets": buckets,
            "ticks": ticks,
        ]
    }

    /// The moment, the selection, and the command that reverts the one to the other.
    func moment(isDeletedOnly: Bool) throws(HistoryError) -> JSONValue {
        let position = try scope.changes.position(at: scope.index)
        let (purpose, command) = try UndoAdvice(scope: scope).advice(isDeletedOnly: isDeletedOnly)
        var selection = scope.name.isEmpty ? "All \(scope.space.name) keys" : KeyFormat.format(scope.name)
        if scope.layout != nil, scope.name.isEmpty { selection = "The whole cluster" }
        if let namespace = scope.namespace {
            selection = namespace.isEmpty ? "Objects without a namespace" : "Namespace " + SafeText.escaped(namespace.utf8)
        }
        return [
            "index": scope.index, "time": TimeText.json(position.time),
            "position": scope.describe(index: scope.index, revision: position.revision(of: scope.space)), "selection": selection,
            "purpose": purpose, "command": command, "parents": scope.parents.map(UIQuery.encode), "notices": scope.view.notices,
        ]
    }

    /// The index before the previous change of the selection, or that of the next one. Without one, the moment stays.
    func seek(isEarlier: Bool) throws(HistoryError) -> JSONValue {
        var found = scope.index
        if isEarlier {
            let previous = try ChangeQueries(scope: scope).newestChanges(upTo: scope.index, limit: 1).first
            if let previous { found = max(previous.change.index, 1) - 1 }
        } else {
            try scope.changes.visitChanges(of: scope.keys, after: scope.index, upTo: scope.window.upperBound) {
                found = $0.index
                return false
            }
        }
        return ["index": found]
    }
}
