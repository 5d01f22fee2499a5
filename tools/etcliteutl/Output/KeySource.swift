import ArgumentParser
import FoundationEssentials
import History
import OperatorText
import Presentation
import Recovery

/// The arguments that select a data directory, a backup or an archive, and the store to read.
struct KeySource: ParsableArguments {
    @Argument(help: "A data directory, a backup file or an archive.")
    var source: String

    @Flag(name: .customLong("v2"), help: "Use the v2 keys.")
    var isV2 = false

    @Flag(name: .customLong("v3"), help: "Use the v3 keys. Binary keys are printed and entered as X'00FF'.")
    var isV3 = false

    @Option(help: ArgumentHelp("The timeline to read, if the archive has several.", valueName: "id"))
    var timeline: String?

    func validate() throws {
        if isV2, isV3 { throw ValidationError("Give either --v2 or --v3.") }
    }

    /// Opens the source for `body`, and reports on standard error what the result omits.
    func read(_ scope: StoreView.Scope, _ common: CommonOptions, _ body: (StoreView) throws -> Void) throws {
        let view = try StoreView(source, timeline: timeline, scope: scope, progress: common.progressReporter())
        let reported = view.notices
        for notice in reported { Output.standardError("note: \(notice)") }
        if !isV2, !view.excludedPrefixes.isEmpty {
            let prefixes = view.excludedPrefixes.map { SafeText.escaped($0) }.joined(separator: ", ")
            Output.standardError("note: the keys that begin with \(prefixes) are missing, because the recorder excluded them")
        }
        let progress = common.progressPrinter("searching")
        defer { withExtendedLifetime(progress) {} }
        do { try body(view) } catch let error as HistoryError { throw RecoveryError(error) }
        for notice in view.notices where !reported.contains(notice) { Output.standardError("note: \(notice)") }
    }

    /// The store that a flag names. Otherwise it is v3, unless only v2 has a match. Points out matches that the choice leaves out.
    func space(matches: (KeySpace) -> Bool) -> KeySpace {
        guard isV2 || isV3 else {
            guard matches(.v2) else { return .v3 }
            guard matches(.v3) else { return .v2 }
            Output.standardError("note: these are the v3 keys; there are also matching v2 keys: add --v2")
            return .v3
        }
        let (chosen, other): (KeySpace, KeySpace) = isV2 ? (.v2, .v3) : (.v3, .v2)
        if matches(other), !matches(chosen) {
            Output.standardError("note: only the \(other.name) store has matching keys: use --\(other.name)")
        }
        return chosen
    }
}

extension KeySpace {
    /// The key that an argument names. In v2, `foo`, `/foo` and `/foo/` are the same key.
    func key(_ text: String) -> [UInt8] {
        let bytes = KeyFormat.parse(text)
        return self == .v3 ? bytes : bytes.split(separator: UInt8(ascii: "/")).flatMap { [UInt8(ascii: "/")] + $0 }
    }

    /// The keys that a prefix argument selects: in v2, a node and its descendants.
    func keys(below text: String?) -> KeySelection {
        self == .v3 ? KeySelection(.v3, prefix: key(text ?? "")) : KeySelection(subtree: key(text ?? ""))
    }
}

extension Moment {
    /// Parses the value of a WHEN option.
    @Sendable static func option(_ text: String) throws -> Moment {
        do { return try Moment(parsing: text, now: Int64(Date().timeIntervalSince1970 * 1e9)) } catch {
            throw ValidationError(error.description)
        }
    }

    /// The help of a WHEN option.
    static func help(_ purpose: String) -> ArgumentHelp { ArgumentHelp("\(purpose): \(syntax).", valueName: "when") }
}
