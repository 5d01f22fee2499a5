import GoCompat
import History
import Kubernetes
import OperatorText

/// The step from one state of a key to another, for reading. Nil is a key that does not exist.
package struct Transition {
    /// A diff is cut after this many lines, and a line after `maxLineLength` characters.
    private static let maxLines = 200
    private static let maxLineLength = 1000

    private let before: KeyState?
    private let after: KeyState?
    private let old: ValueDisplay?
    private let new: ValueDisplay?

    package init(
        from before: KeyState?, to after: KeyState?, of key: [UInt8], options: KubernetesObject.Options = .init()
    ) {
        self.before = before
        self.after = after
        old = before.map { ValueDisplay($0.value, of: key, options: options) }
        new = after.map { ValueDisplay($0.value, of: key, options: options) }
    }

    /// One line, such as `"a" -> "b"` or `"b" -> (none)`.
    package var summary: String {
        let from = Self.describe(before, old)
        let to = Self.describe(after, new)
        return from == to && !diffIsNeeded ? "\(to) (unchanged)" : from == to ? to : "\(from) -> \(to)"
    }

    /// The changed fields of a Kubernetes object, or a unified diff of the displayed values; empty if `summary` says
    /// everything.
    package var diff: [String] {
        guard diffIsNeeded else { return [] }
        if [old, new].allSatisfy({ $0 == nil || $0?.format == .encrypted || $0?.format == .hidden }) { return [] }
        let fields = old?.decoded.flatMap { new?.decoded?.diff(from: $0) }
        let end: Int? = endOfShownBytes
        func shown(_ display: ValueDisplay?) -> [String] { display.map { end.map($0.dump) ?? $0.lines } ?? [] }
        var lines = fields ?? LineDiff.unified(from: shown(old), to: shown(new))
        let example = fields == nil ? "white space" : "managedFields"
        if lines.isEmpty { return ["(the values differ only in bytes that are not shown, such as \(example))"] }
        if before == nil || after == nil { lines.removeFirst() }
        let omitted = lines.count - Self.maxLines
        let more: String = end == nil ? "\(omitted) more lines" : "more lines"
        return LineDiff.shortened(lines, count: Self.maxLines, length: Self.maxLineLength)
            + (omitted > 0 ? ["… (\(more); the JSON output of `diff` has the whole values)"] : [])
    }

    /// Returns `heading` and the summary on one line, followed by the indented diff.
    package func text(heading: String) -> String {
        (["\(heading)  \(summary)"] + diff.map { "    " + $0 }).joined(separator: "\n")
    }

    /// For binary values, where their dumps have differed in more lines than are shown. A whole dump takes long to make.
    private var endOfShownBytes: Int? {
        guard [old, new].allSatisfy({ $0 == nil || $0?.format == .binary }) else { return nil }
        let first: [UInt8] = before?.value ?? []
        let second: [UInt8] = after?.value ?? []
        return stride(from: 0, to: max(first.count, second.count), by: 16).lazy
            .filter { first.dropFirst($0).prefix(16) != second.dropFirst($0).prefix(16) }
            .dropFirst(Self.maxLines + 1).first { _ in true }
    }

    private var diffIsNeeded: Bool {
        before?.value != after?.value && [old, new].contains { $0 != nil && $0?.inline == nil }
    }

    private static func describe(_ state: KeyState?, _ display: ValueDisplay?) -> String {
        guard let state, let display else { return "(none)" }
        var text = state.isDirectory ? "(directory)" : display.summary
        if state.lease != 0 { text += " [lease \(GoFormat.lease(state.lease))]" }
        if let expiration = state.expirationTime { text += " [expires \(TimeText.seconds(expiration))]" }
        return text
    }
}
