import GoCompat
import History
import OperatorText
import Presentation

extension WriteStep {
    func action(_ purpose: WriteReport.Purpose) -> String {
        target == nil ? "remove" : current != nil ? "change" : purpose == .load ? "create" : "restore"
    }

    /// `text`, and the parts that differ in a value that is too long for it.
    func lines(_ purpose: WriteReport.Purpose) -> [String] {
        guard status == .planned || status == .conflict, current != nil, target != nil else { return [text(purpose)] }
        return [text(purpose)] + Transition(from: current, to: target, of: key).diff.map { "    " + $0 }
    }

    /// The reason why only `--force` writes the key; nil if there is none.
    private var lockReason: String? {
        if isLock { return "it belongs to a lock or an election" }
        guard mayBeLock else { return nil }
        guard let current else { return "it had a lease or TTL that has not ended, so it may be a released lock" }
        let holder: String = current.lease == 0 ? "a TTL" : "lease \(GoFormat.lease(current.lease))"
        return "it is under \(holder), so it may be a lock"
    }

    /// - Parameter isPreviewed: Whether `current` is what the step has found.
    func text(_ purpose: WriteReport.Purpose, isPreviewed: Bool = true) -> String {
        let transition = Transition(from: current, to: target, of: key).summary
        let later = laterChange.map { change in
            guard change.index != 0 else {
                return change.after == nil ? "delete" : "put at revision \(change.revision)"
            }
            return
                "\(change.action.name) by \(change.author) at \(TimeText.seconds(change.time)), index \(change.index)"
        }
        let (label, detail): (String, String)
        switch status {
        case .planned, .written, .unchanged:
            let notes = [
                losesExpiry ? "without its lease or TTL" + (purpose == .load ? "" : ", which has ended") : nil,
                later.map { "overwrites the \($0)" },
                lockReason,
                removesDirectory ? "only if the directory is empty by then" : nil,
            ]
            label = action(purpose)
            detail = ([transition] + notes.compactMap { $0 }).joined(separator: "; ")
        case .conflict where purpose == .load:
            label = "conflict"
            detail =
                "left alone: "
                + (isPreviewed ? transition : "it has changed since the preview, or a parent is no directory")
        case .expired where purpose == .load:
            label = "skip"
            detail = "it had a lease or TTL"
        case .conflict:
            let reason =
                removesDirectory ? "the directory is not empty, or has changed" : "it or its parent has changed"
            label = "conflict"
            detail = "left alone: " + (later.map { "changed later (\($0))" } ?? reason)
        case .expired:
            let lease = target?.lease ?? 0
            label = "skip"
            detail =
                lease == 0
                ? "its TTL, or that of its directory, has run out" : "its lease \(GoFormat.lease(lease)) is gone"
        case .lock:
            label = "skip"
            detail =
                (lockReason ?? "it is in a directory with a TTL, or contains a node that may be a lock")
                + "; only --force changes it"
        case .tooLarge:
            label = "skip"
            detail = "the guarded write is larger than the server accepts"
        }
        return ColumnLayout.padded(label, to: 10) + KeyFormat.format(key) + "  " + detail
    }

    func json(_ purpose: WriteReport.Purpose) -> JSONValue {
        let later = laterChange.map { change -> JSONValue in
            [
                "index": change.index, "time": TimeText.json(change.time),
                "user": change.user.map { JSONValue.string($0) },
                "client": JSONValue.string(change.client), "action": change.action.name,
            ]
        }
        return [
            "key": JSONBytes(key), "action": action(purpose), "status": purpose.name(of: status),
            "withoutExpiry": losesExpiry ? true : nil,
            "laterChange": later,
        ]
    }
}
