import GoCompat
import History
import OperatorText
import Presentation
import ProcessSupport

/// Counts the steps of one pass over the keys, and prints each at once, so that none has to be kept.
final class WriteReport {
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

    /// The command, which chooses the words.
    enum Purpose: String {
        case revert, load

        func name(of status: WriteStatus) -> String {
            switch (self, status) {
            case (.revert, .unchanged): "alreadyReverted"
            case (.load, .expired): "expiring"
            default: status.rawValue
            }
        }
    }

    private let form: Form
    private let purpose: Purpose
    private let print: (String) -> Void
    private var counts: [WriteStatus: Int] = [:]
    private var actions: [String: Int] = [:]
    private let stage: String
    private let total: UInt64?
    private(set) var count: UInt64 = 0
    private var bytes: UInt64 = 0
    private(set) var shortPreview = ShortPreview()
    /// The skipped keys that stay deleted, although their lease or TTL has not ended.
    private(set) var lost: Int = 0
    /// Whether undoing the written steps changes a key that may be a lock.
    private(set) var needsForceToUndo: Bool = false

    /// `stage` and `total`, the expected number of steps, are shown as progress.
    init(_ form: Form, of purpose: Purpose, stage: String, total: UInt64?, print: @escaping (String) -> Void) {
        self.form = form
        self.purpose = purpose
        self.stage = stage
        self.total = total
        self.print = print
    }

    subscript(status: WriteStatus) -> Int { counts[status] ?? 0 }

    /// - Parameter isExpected: Whether the key is as it was at the preview.
    func add(_ step: WriteStep, isExpected: Bool = false) {
        switch form {
        case .preview: if step.status != .unchanged { print(step.lines(purpose).joined(separator: "\n") + "\n") }
        case .shortPreview: addToShortPreview(step)
        case .result:
            if !isExpected, step.status != .written, step.status != .unchanged {
                print(step.text(purpose, isPreviewed: false) + "\n")
            }
        case .json: print((counts.isEmpty ? "" : ",") + step.json(purpose).line)
        }
        counts[step.status, default: 0] += 1
        if step.status == .planned || step.status == .written { actions[step.action(purpose), default: 0] += 1 }
        if step.status == .written, step.isLock || step.reversed.mayBeLock { needsForceToUndo = true }
        // The claim on one of etcd's locks was certainly released.
        if step.status == .lock, step.current == nil, !step.isLock { lost += 1 }
        count += 1
        bytes += UInt64(step.key.count + (step.target?.value.count ?? 0))
        ProgressPrinter.reportKeys(stage, count, of: total, bytes: bytes)
    }

    private func addToShortPreview(_ step: WriteStep) {
        switch step.status {
        case .unchanged: break
        case .expired:
            shortPreview.add(
                purpose == .load ? "skip for their lease or TTL" : "skip as expired", key: step.key,
                lines: [step.text(purpose)])
        case .conflict where self[.conflict] >= ShortPreview.maxListed:
            shortPreview.add("leave alone as further conflicts", key: step.key, lines: [step.text(purpose)])
        case .lock where !step.isLock:
            shortPreview.add("skip as possible locks", key: step.key, lines: [step.text(purpose)])
        case .planned where step.laterChange == nil && !step.isLock:
            let expiry: String = step.losesExpiry ? " without a lease or TTL" : ""
            let doubt: String = step.mayBeLock ? ", although they may be locks" : ""
            shortPreview.add(step.action(purpose) + expiry + doubt, key: step.key, lines: step.lines(purpose))
        case .planned, .written, .conflict, .tooLarge, .lock: shortPreview.addWarning(step.lines(purpose))
        }
    }

    /// Such as `3 to restore, 1 to remove, 1 conflict`; empty if there were no steps.
    var summary: String {
        let verbs = [("create", "created"), ("restore", "restored"), ("change", "changed"), ("remove", "removed")]
        var parts = verbs.map { verb, past in (actions[verb] ?? 0, form == .result ? past : "to \(verb)") }
        parts += [
            (self[.unchanged], purpose == .load ? "already there" : "already reverted"),
            (self[.conflict], self[.conflict] == 1 ? "conflict" : "conflicts"),
            (self[.expired], purpose == .load ? "skipped for a lease or TTL" : "skipped as expired"),
            (self[.tooLarge], "too large"), (self[.lock], "skipped as locks"),
        ]
        return parts.filter { $0.0 > 0 }.map { "\($0) \($1)" }.joined(separator: ", ")
    }

    var json: JSONValue {
        let statuses: [WriteStatus] = WriteStatus.allCases.filter { purpose == .revert || $0 != .lock }
        return ["counts": JSONValue.object(statuses.map { (Array(purpose.name(of: $0).utf8), self[$0].json) })]
    }

    /// Empty if nothing was written.
    static func lines(ofRevisions revisions: [Int64]) -> [String] {
        guard let first = revisions.first, let last = revisions.last else { return [] }
        return [first == last ? "It wrote revision \(first)." : "Its writes lie in the revisions \(first) to \(last)."]
    }
}
