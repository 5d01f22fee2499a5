/// Decides what `ProgressPrinter` writes, so that progress never mixes with results or covers a question.
struct ProgressLine {
    var progress: Progress

    /// The first reading of the present stage, from which its speed is measured.
    private var origin: (stage: String, done: UInt64, seconds: Int64)?
    /// The length of the text that a terminal shows now.
    private var shownColumns = 0
    private var hasRecentOutput = false
    /// Whether the output ends within a line, as a question does.
    private var isLineOpen = false

    init(_ stage: String) { progress = Progress(stage: stage) }

    /// Returns the text to write. It is empty if there was other output since the last tick.
    ///
    /// - Parameter columns: The width of the terminal, where one line is rewritten. With nil, each tick has its own
    ///   line.
    mutating func tick(seconds: Int64, columns: Int?) -> String {
        defer { hasRecentOutput = false }
        guard !hasRecentOutput, !isLineOpen else { return "" }
        let secondsLeft: UInt64? = estimate(at: seconds)
        guard let columns else { return progress.logLine(seconds: seconds, secondsLeft: secondsLeft) + "\n" }
        // A line that wraps cannot be erased.
        let shown: String = progress.bar(seconds: seconds, secondsLeft: secondsLeft, columns: max(columns - 1, 1))
        defer { shownColumns = shown.count }
        return erase() + shown
    }

    /// The time that the stage still needs, at its average speed so far.
    private mutating func estimate(at seconds: Int64) -> UInt64? {
        let done: UInt64 = progress.done()
        guard let origin, origin.stage == progress.stage, origin.done <= done else {
            origin = (progress.stage, done, seconds)
            return nil
        }
        guard let total = progress.total, origin.done < done, done < total else { return nil }
        let left: Double = Double(total - done) / Double(done - origin.done) * Double(seconds - origin.seconds)
        return UInt64(exactly: left.rounded(.up))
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
