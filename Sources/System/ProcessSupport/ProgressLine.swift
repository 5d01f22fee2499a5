import OperatorText

/// Decides what `ProgressPrinter` writes, so that progress never mixes with results or covers a question.
struct ProgressLine {
    var stage: String
    var done: UInt64 = 0
    var total: UInt64?

    /// The length of the text that a terminal shows now.
    private var shownColumns = 0
    private var hasRecentOutput = false
    /// Whether the output ends within a line, as a question does.
    private var isLineOpen = false

    init(_ stage: String) { self.stage = stage }

    /// Returns the text to write. It is empty if there was other output since the last tick.
    ///
    /// - Parameter columns: The width of the terminal, where one line is rewritten. With nil, each tick has its own
    ///   line.
    mutating func tick(seconds: Int64, columns: Int?) -> String {
        defer { hasRecentOutput = false }
        guard !hasRecentOutput, !isLineOpen else { return "" }
        var text = SafeText.escaped(stage.utf8)
        if done > 0 || total != nil { text += ": \(done)" }
        if let total, total > 0 { text += " of \(total) (\(Int(Double(min(done, total)) / Double(total) * 100)) %)" }
        text += " [\(seconds) s]"
        guard let columns else { return text + "\n" }
        // A line that wraps cannot be erased.
        let shown = String(text.suffix(max(columns - 1, 1)))
        defer { shownColumns = shown.count }
        return erase() + shown
    }

    mutating func noteOutput(endsLine: Bool) {
        hasRecentOutput = true
        isLineOpen = !endsLine
    }

    /// Returns the text that removes the line. Spaces work on every terminal.
    mutating func erase() -> String {
        defer { shownColumns = 0 }
        return shownColumns == 0 ? "" : "\r" + String(repeating: " ", count: shownColumns) + "\r"
    }
}
