import GoCompat
import OperatorText
import Presentation
import ProcessSupport
import Recovery

/// Counts the steps of one pass over the keys, and prints each at once, so that none has to be kept.
final class RevertReport {
    enum Form {
        /// A line for each key.
        case preview
        /// Collects `shortPreview`, and prints nothing.
        case shortPreview
        /// A line for each key that is left alone although the preview did not say so.
        case result
        /// The elements of an array.
        case json
    }

    private let form: Form
    private let print: (String) -> Void
    private var counts: [RevertStep.Status: Int] = [:]
    private var actions: [String: Int] = [:]
    private let stage: String
    private let total: UInt64?
    private(set) var count: UInt64 = 0
    private(set) var shortPreview = ShortPreview()
    /// Whether undoing the written steps changes a key that may be a lock.
    private(set) var needsForceToUndo: Bool = false

    /// `stage` and `total`, the expected number of steps, are shown as progress.
    init(_ form: Form, stage: String = "comparing keys", total: UInt64? = nil, print: @escaping (String) -> Void) {
        self.form = form
        self.stage = stage
        self.total = total
        self.print = print
    }

    subscript(status: RevertStep.Status) -> Int { counts[status] ?? 0 }

    /// - Parameter isExpected: Whether the key is as it was at the preview.
    func add(_ step: RevertStep, isExpected: Bool = false) {
        switch form {
        case .preview: if step.status != .alreadyReverted { print(step.lines.joined(separator: "\n") + "\n") }
        case .shortPreview: addToShortPreview(step)
        case .result:
            if !isExpected, step.status != .written, step.status != .alreadyReverted { print(step.text + "\n") }
        case .json: print((counts.isEmpty ? "" : ",") + step.json.line)
        }
        counts[step.status, default: 0] += 1
        if step.status == .planned || step.status == .written { actions[step.action, default: 0] += 1 }
        if step.status == .written, step.isLock || step.reversed.mayBeLock { needsForceToUndo = true }
        count += 1
        ProgressPrinter.report(stage, count, total)
    }

    private func addToShortPreview(_ step: RevertStep) {
        switch step.status {
        case .alreadyReverted: break
        case .expired: shortPreview.add("skip as expired", key: step.key, lines: [step.text])
        case .conflict where self[.conflict] >= ShortPreview.maxListed:
            shortPreview.add("leave alone as further conflicts", key: step.key, lines: [step.text])
        case .lock where !step.isLock: shortPreview.add("skip as possible locks", key: step.key, lines: [step.text])
        case .planned where step.laterChange == nil && !step.isLock:
            let expiry: String = step.losesExpiry ? " without a lease or TTL" : ""
            let doubt: String = step.mayBeLock ? ", although they may be locks" : ""
            shortPreview.add(step.action + expiry + doubt, key: step.key, lines: step.lines)
        case .planned, .written, .conflict, .tooLarge, .lock: shortPreview.addWarning(step.lines)
        }
    }

    /// Such as `3 to restore, 1 to remove, 1 conflict`; empty if there were no steps.
    var summary: String {
        let verbs = [("restore", "restored"), ("change", "changed"), ("remove", "removed")]
        var parts = verbs.map { verb, past in (actions[verb] ?? 0, form == .result ? past : "to \(verb)") }
        parts += [
            (self[.alreadyReverted], "already reverted"),
            (self[.conflict], self[.conflict] == 1 ? "conflict" : "conflicts"),
            (self[.expired], "skipped as expired"), (self[.tooLarge], "too large"), (self[.lock], "skipped as locks"),
        ]
        return parts.filter { $0.0 > 0 }.map { "\($0) \($1)" }.joined(separator: ", ")
    }

    var json: JSONValue { .object(RevertStep.Status.allCases.map { (Array($0.rawValue.utf8), self[$0].json) }) }
}

extension RevertStep {
    fileprivate var action: String { target == nil ? "remove" : current == nil ? "restore" : "change" }

    /// `text`, and the parts that differ in a value that is too long for it.
    fileprivate var lines: [String] {
        guard status == .planned, current != nil, target != nil else { return [text] }
        return [text] + Transition(from: current, to: target).diff.map { "    " + $0 }
    }

    /// The reason why only `--force` writes the key; nil if there is none.
    private var lockReason: String? {
        if isLock { return "it belongs to a lock or an election" }
        guard mayBeLock else { return nil }
        guard let current else { return "it had a lease or TTL that has not ended, so it may be a released lock" }
        let holder: String = current.lease == 0 ? "a TTL" : "lease \(GoFormat.lease(current.lease))"
        return "it is under \(holder), so it may be a lock"
    }

    var text: String {
        let transition = Transition(from: current, to: target).summary
        let later = laterChange.map { change in
            guard change.index != 0 else {
                return change.after == nil ? "delete" : "put at revision \(change.revision)"
            }
            return
                "\(change.action.name) by \(change.author) at \(TimeText.seconds(change.time)), index \(change.index)"
        }
        let (label, detail): (String, String)
        switch status {
        case .planned, .written, .alreadyReverted:
            let notes = [
                losesExpiry ? "without its lease or TTL, which has ended" : nil, later.map { "overwrites the \($0)" },
                lockReason,
                removesDirectory ? "only if the directory is empty by then" : nil,
            ]
            label = action
            detail = ([transition] + notes.compactMap { $0 }).joined(separator: "; ")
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

    fileprivate var json: JSONValue {
        let later = laterChange.map { change -> JSONValue in
            [
                "index": change.index, "time": TimeText.json(change.time),
                "user": change.user.map { JSONValue.string($0) },
                "client": JSONValue.string(change.client), "action": change.action.name,
            ]
        }
        return [
            "key": JSONBytes(key), "action": action, "status": status.rawValue,
            "withoutExpiry": losesExpiry ? true : nil,
            "laterChange": later,
        ]
    }
}
