import OperatorText

/// How far one stage of a command has come.
struct Progress: Sendable {
    let stage: String
    /// Is asked for each line.
    var done: @Sendable () -> UInt64 = { 0 }
    var total: UInt64?
    /// Whether `done` and `total` are bytes.
    var isInBytes: Bool = false
    /// The size of what is done, if that is counted in other units.
    var bytes: UInt64?

    private static let barColumns: ClosedRange<Int> = 10...30
    /// Room for the usual figures, so that the width of the bar does not change with them.
    private static let figureColumns: Int = 46

    /// Such as `copying: 78 MB of 150 MB (52 %), 12 s left [18 s]`.
    func logLine(seconds: Int64, secondsLeft: UInt64?) -> String {
        let (amount, percent): (String, Int?) = reading
        return name + (amount.isEmpty ? "" : ": " + amount) + (percent.map { " (\($0) %)" } ?? "")
            + Self.remainder(secondsLeft) + " [\(seconds) s]"
    }

    /// Such as `copying [#####-----] 52 %  78 MB of 150 MB, 12 s left`. A narrow terminal loses the amounts first, and
    /// then the end of the name.
    func bar(seconds: Int64, secondsLeft: UInt64?, columns: Int) -> String {
        guard case (let amount, let percent?) = reading else {
            return String(logLine(seconds: seconds, secondsLeft: nil).suffix(columns))
        }
        let width: Int = min(
            max(columns - name.count - Self.figureColumns, Self.barColumns.lowerBound), Self.barColumns.upperBound)
        let filled: Int = width * percent / 100
        let bar: String =
            " [" + String(repeating: "#", count: filled) + String(repeating: "-", count: width - filled)
            + "] \(percent) %"
        let whole: String = name + bar + "  " + amount + Self.remainder(secondsLeft)
        guard whole.count > columns else { return whole }
        let short: String = bar + Self.remainder(secondsLeft)
        return String((name.prefix(max(columns - short.count, 0)) + short).suffix(columns))
    }

    private var name: String { SafeText.escaped(stage.utf8) }

    /// A total may be an estimate, so the amount stops there.
    private var reading: (amount: String, percent: Int?) {
        func text(_ amount: UInt64) -> String { isInBytes ? Self.megabytes(amount) : "\(amount)" }
        let done: UInt64 = done()
        let size: String = bytes.map { ", " + Self.megabytes($0) } ?? ""
        guard let total, total > 0 else { return (done > 0 ? text(done) + size : "", nil) }
        let shown: UInt64 = min(done, total)
        return ("\(text(shown)) of \(text(total))\(size)", Int(Double(shown) / Double(total) * 100))
    }

    private static func megabytes(_ bytes: UInt64) -> String {
        let tenths: UInt64 = bytes / 100_000
        return tenths < 100 ? "\(tenths / 10).\(tenths % 10) MB" : "\(tenths / 10) MB"
    }

    private static func remainder(_ seconds: UInt64?) -> String {
        guard let seconds else { return "" }
        return seconds < 120 ? ", \(seconds) s left" : ", \(seconds / 60) min left"
    }
}
