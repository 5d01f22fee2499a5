import Glibc

/// Controls tables and colours in terminal output.
///
/// Piped output matches etcdctl byte for byte. So does terminal output if the client is invoked as `etcdctl`, because
/// scripts also drive terminals; only `Console` escapes it. Whole phrases are coloured, so that a search for a phrase still matches.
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

    func paint(_ text: String, _ colour: Colour) -> String {
        isColoured ? "\u{1b}[\(colour.rawValue)m\(text)\u{1b}[0m" : text
    }
}

extension OutputStyle {
    /// Disables colours if NO_COLOR is set (no-color.org) or TERM is unset or `dumb`.
    init(of descriptor: Int32, environment: [String: String]) {
        isTerminal = isatty(descriptor) == 1
        isColoured = isTerminal && environment["NO_COLOR"] ?? "" == "" && environment["TERM"] ?? "dumb" != "dumb"
    }
}
