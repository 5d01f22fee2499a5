import Glibc
import OperatorText
import Presentation

/// Controls tables and colours in terminal output.
///
/// Piped output matches etcdctl byte for byte. So does terminal output if the client is invoked as `etcdctl`, because scripts
/// also drive terminals. Whole phrases are coloured, so that a search for a phrase still matches.
struct OutputStyle: Sendable {
    enum Colour: Int {
        case red = 31
        case green = 32
        case yellow = 33
        case blue = 34
    }

    let isTerminal: Bool
    let isColoured: Bool

    static let plain = OutputStyle(isTerminal: false, isColoured: false)

    init(isTerminal: Bool, isColoured: Bool) {
        self.isTerminal = isTerminal
        self.isColoured = isColoured
    }

    /// Disables colours if NO_COLOR is set (no-color.org) or TERM is unset or `dumb`.
    init(of descriptor: Int32, environment: [String: String]) {
        isTerminal = isatty(descriptor) == 1
        isColoured = isTerminal && environment["NO_COLOR"] ?? "" == "" && environment["TERM"] ?? "dumb" != "dumb"
    }

    func paint(_ text: String, _ colour: Colour) -> String { isColoured ? "\u{1b}[\(colour.rawValue)m\(text)\u{1b}[0m" : text }

    /// Formats a table with columns as wide as their widest cell, separated by two spaces. The cells must not contain colour
    /// codes.
    ///
    /// - Parameter paint: Colours a cell, given its text and column, after the widths are computed.
    static func table(_ header: [String], _ rows: [[String]], paint: (String, Int) -> String = { cell, _ in cell }) -> String {
        let rows = rows.map { $0.map(SafeText.printable) }
        let widths = header.indices.map { column in ([header] + rows).map { column < $0.count ? $0[column].count : 0 }.max() ?? 0
        }
        func line(_ cells: [String], _ paint: (String, Int) -> String) -> String {
            cells.enumerated().map { column, cell in
                let padding = column == cells.count - 1 ? 0 : widths[column] - cell.count + 2
                return paint(cell, column) + String(repeating: " ", count: padding)
            }.joined() + "\n"
        }
        return line(header) { cell, _ in cell } + rows.map { line($0, paint) }.joined()
    }
}
