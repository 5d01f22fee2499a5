import GoCompat
import HistoryStore
import OperatorText
import Presentation
import Recovery

extension HistoryShortage {
    fileprivate var text: String {
        let problem =
            switch self {
            case .limitedBySize: "the size limit, not the retention, bounds the history"
            case .noBaseFits: "no base snapshot fits, which needs a size limit of about three times tree.db"
            }
        return problem + "; raise --history-max-bytes, or free disk space if the flag is higher already"
    }
}

extension HistorySummary {
    /// - Parameter restorable: The name of the row with the states that can be built.
    func rows(restorable name: String) -> [(String, String)] {
        var rows = windows.isEmpty ? [("history window", "none")] : windows.map { ("history window", $0.text) }
        rows += gaps.map { ("history gap", $0.text) }
        rows.append(("history size", "\(bytes) bytes in \(segments) segments and \(bases.count) base snapshots"))
        rows += bases.map { ("base snapshot", $0.text) }
        rows += restorable.isEmpty ? [(name, "none")] : restorable.map { (name, $0.text) }
        rows += shortages.map { ("warning", $0.text) }
        return rows + problems.map { ("unreadable", SafeText.escaped($0.utf8)) }
    }

    var json: JSONValue {
        let missing: [JSONValue] = gaps.map { ["first": $0.start.index + 1, "last": $0.end.index] }
        return [
            "directory": path, "timeline": timeline.map { $0.description }, "windows": windows, "gaps": missing,
            "restorable": restorable, "bases": bases.map(\.json), "segments": segments, "bytes": bytes,
            "shortages": shortages.map { $0.rawValue }, "unreadable": problems,
        ]
    }
}
