import Ctl
import GoCompat
import History
import InspectCtl

/// The keys that `revert` or `load` writes. `run` previews them, asks, writes, and says how to finish.
protocol WriteJob: AnyObject {
    var invocation: V3.Invocation { get }
    var purpose: WriteReport.Purpose { get }
    /// The first line of the preview.
    var heading: String { get }
    /// The number of steps, if that is known before a preview.
    var count: UInt64? { get }
    /// The fields of the JSON object before and after the keys.
    var head: JSONValue { get }
    var tail: JSONValue { get }
    /// Continues an interrupted run, and overwrites nothing that has changed since this one began.
    var resumeCommand: String { get }
    /// What to do about conflicts.
    var conflictAdvice: String { get }
    /// Reports what it would do.
    func preview(_ report: WriteReport) async throws
    /// The last lines of the preview.
    func notes(on preview: WriteReport) throws -> [String]
    /// Saves what `resumeCommand` needs.
    func prepare(count: UInt64?) async throws
    /// Returns the revisions of its writes. A key that has changed since the preview is at most a conflict.
    func write(_ report: WriteReport) async throws -> [Int64]
    /// The last lines of the result.
    func conclusion(of report: WriteReport, revisions: [Int64]) async -> [String]
    func cleanUp(after report: WriteReport) async
    /// Throws if anything but a conflict or a size has kept keys from being written.
    func requireComplete(_ report: WriteReport) throws
}

extension WriteJob {
    var console: Console { invocation.console }
    var flags: ParsedFlags { invocation.flags }

    func run() async throws {
        let isJSON: Bool = try invocation.printsJSON()
        let isDryRun: Bool = flags.bool("dry-run")
        if isJSON, isDryRun { return try await printJSON(makeReport(.json), preview) }
        var total: UInt64? = count
        // A load finds its guards in the preview.
        if !isJSON || !flags.bool("yes") || purpose == .load {
            let shown: WriteReport = try await printPreview(toStandardError: isJSON)
            total = shown.count
            if isDryRun { return }
            guard shown[.planned] > 0 else {
                if isJSON { try await printJSON(makeReport(.json), preview) }
                return try await finish(shown)
            }
            try invocation.requireConfirmation(purpose == .load ? "Load?" : "Revert?", to: purpose.rawValue)
        }
        try await prepare(count: total)
        console.errorLine("If this is interrupted, finish it with the same credentials and: \(resumeCommand)")
        let report: WriteReport = WriteReport(
            isJSON ? .json : .result, of: purpose, stage: "\(purpose.rawValue)ing keys", total: total,
            print: console.out)
        do {
            if isJSON {
                try await printJSON(report) { _ = try await write($0) }
            } else {
                let revisions: [Int64] = try await write(report)
                await conclusion(of: report, revisions: revisions).forEach(console.line)
            }
        } catch {
            throw CommandError(
                v3:
                    "\(reason(for: error).split(separator: "\n").joined(separator: "; "))\nThe \(purpose.rawValue) stopped after "
                    + "\(counted(report[.written], "key")); a request that timed out may have been applied too. "
                    + "Remove the cause, then finish it with: \(resumeCommand)")
        }
        try await finish(report)
    }

    private func makeReport(_ form: WriteReport.Form, print: ((String) -> Void)? = nil) -> WriteReport {
        WriteReport(form, of: purpose, stage: "comparing keys", total: count, print: print ?? console.out)
    }

    private func printPreview(toStandardError: Bool) async throws -> WriteReport {
        let print: @Sendable (String) -> Void = toStandardError ? console.err : console.out
        let isTerminal: Bool = toStandardError ? console.isErrorTerminal : console.isTerminal
        print(heading + "\n")
        // With --yes, nobody waits to read a line for each key of a file.
        let isShort: Bool = isTerminal || purpose == .load && flags.bool("yes") && !flags.bool("dry-run")
        let report: WriteReport = makeReport(isShort ? .shortPreview : .preview, print: print)
        try await preview(report)
        let verdict: String =
            (report[.planned] == 0 ? "Nothing to write" : "Preview") + (report.summary.isEmpty ? "" : ": ")
        for line in try report.shortPreview.lines + [verdict + report.summary + "."] + notes(on: report) {
            print(line + "\n")
        }
        return report
    }

    /// Prints one object with the steps that `body` adds. It is complete even if `body` fails.
    private func printJSON(_ report: WriteReport, _ body: (WriteReport) async throws -> Void) async throws {
        console.out(
            head.adding(["dryRun": flags.bool("dry-run"), "command": resumeCommand]).line.dropLast() + #","keys":["#)
        var isFinished: Bool = false
        defer { console.out("]," + report.json.adding(tail).adding(["finished": isFinished]).line.dropFirst() + "\n") }
        try await body(report)
        isFinished = true
    }

    private func finish(_ report: WriteReport) async throws {
        await cleanUp(after: report)
        guard report[.tooLarge] == 0 else {
            throw CommandError(
                v3:
                    "\(counted(report[.tooLarge], "key")) did not fit in a request; raise --max-request-bytes, or in v2 --max-request-body-bytes, on the members, "
                    + "then run: \(resumeCommand)")
        }
        guard report[.conflict] == 0 else {
            throw CommandError(v3: "\(counted(report[.conflict], "conflict")) left alone. " + conflictAdvice)
        }
        try requireComplete(report)
    }
}
