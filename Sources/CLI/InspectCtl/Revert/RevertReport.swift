import Ctl
import GoCompat
import History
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

    /// The command, which chooses the words.
    enum Purpose: String {
        case revert, load

        func name(of status: RevertStep.Status) -> String {
            switch (self, status) {
            case (.load, .alreadyReverted): "unchanged"
            case (.load, .expired): "expiring"
            default: status.rawValue
            }
        }
    }

    private let form: Form
    private let purpose: Purpose
    private let print: (String) -> Void
    private var counts: [RevertStep.Status: Int] = [:]
    private var actions: [String: Int] = [:]
    private let stage: String
    private let total: UInt64?
    private(set) var count: UInt64 = 0
    private var bytes: UInt64 = 0
    private(set) var shortPreview = ShortPreview()
    /// Whether undoing the written steps changes a key that may be a lock.
    private(set) var needsForceToUndo: Bool = false

    /// `stage` and `total`, the expected number of steps, are shown as progress.
    init(
        _ form: Form, of purpose: Purpose = .revert, stage: String = "comparing keys", total: UInt64? = nil,
        print: @escaping (String) -> Void
    ) {
        self.form = form
        self.purpose = purpose
        self.stage = stage
        self.total = total
        self.print = print
    }

    subscript(status: RevertStep.Status) -> Int { counts[status] ?? 0 }

    /// - Parameter isExpected: Whether the key is as it was at the preview.
    func add(_ step: RevertStep, isExpected: Bool = false) {
        switch form {
        case .preview: if step.status != .alreadyReverted { print(step.lines(purpose).joined(separator: "\n") + "\n") }
        case .shortPreview: addToShortPreview(step)
        case .result:
            if !isExpected, step.status != .written, step.status != .alreadyReverted {
                print(step.text(purpose, isPreviewed: false) + "\n")
            }
        case .json: print((counts.isEmpty ? "" : ",") + step.json(purpose).line)
        }
        counts[step.status, default: 0] += 1
        if step.status == .planned || step.status == .written { actions[step.action(purpose), default: 0] += 1 }
        if step.status == .written, step.isLock || step.reversed.mayBeLock { needsForceToUndo = true }
        count += 1
        bytes += UInt64(step.key.count + (step.target?.value.count ?? 0))
        ProgressPrinter.reportKeys(stage, count, of: total, bytes: bytes)
    }

    private func addToShortPreview(_ step: RevertStep) {
        switch step.status {
        case .alreadyReverted: break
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
            (self[.alreadyReverted], purpose == .load ? "already there" : "already reverted"),
            (self[.conflict], self[.conflict] == 1 ? "conflict" : "conflicts"),
            (self[.expired], purpose == .load ? "skipped for a lease or TTL" : "skipped as expired"),
            (self[.tooLarge], "too large"), (self[.lock], "skipped as locks"),
        ]
        return parts.filter { $0.0 > 0 }.map { "\($0) \($1)" }.joined(separator: ", ")
    }

    /// Prints one object with the steps that `body` adds. It is complete even if `body` fails.
    func printObject(_ head: JSONValue, tail: () -> JSONValue = { [:] }, _ body: (RevertReport) async throws -> Void)
        async throws
    {
        print(head.line.dropLast() + #","keys":["#)
        var isFinished: Bool = false
        defer {
            let statuses: [RevertStep.Status] = RevertStep.Status.allCases.filter { purpose == .revert || $0 != .lock }
            let counts: JSONValue = [
                "counts": JSONValue.object(statuses.map { (Array(purpose.name(of: $0).utf8), self[$0].json) })
            ]
            print("]," + counts.adding(tail()).adding(["finished": isFinished]).line.dropFirst() + "\n")
        }
        try await body(self)
        isFinished = true
    }

    func requireNoneTooLarge(resumeCommand: @autoclosure () -> String) throws(CommandError) {
        guard self[.tooLarge] > 0 else { return }
        throw CommandError(
            v3:
                "\(counted(self[.tooLarge], "key")) did not fit in a request; raise --max-request-bytes on the members, "
                + "then run: \(resumeCommand())")
    }

    func interruption(by error: any Error, resumeCommand: String) -> CommandError {
        CommandError(
            v3:
                "\(reason(for: error).split(separator: "\n").joined(separator: "; "))\nThe \(purpose.rawValue) stopped after "
                + "\(counted(self[.written], "key")); a request that timed out may have been applied too. "
                + "Remove the cause, then finish it with: \(resumeCommand)")
    }

    /// Nil if nothing was written.
    static func text(ofRevisions revisions: [Int64]) -> String? {
        guard let first = revisions.first, let last = revisions.last else { return nil }
        return first == last ? "It wrote revision \(first)." : "Its writes lie in the revisions \(first) to \(last)."
    }
}
