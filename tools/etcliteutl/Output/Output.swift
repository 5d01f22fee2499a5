import Glibc
import GoCompat
import OperatorText
import Presentation
import ProcessSupport
import Recovery

/// Writes all of the tool's output. Text is made safe for a terminal, because any message may quote an untrusted file.
enum Output {
    /// Joins the short lines of a long listing, each of which would take a system call.
    struct Buffer {
        private var bytes: [UInt8] = []

        mutating func print(_ text: String) { add(SafeText.printable(text)) }

        /// The JSON is safe for a terminal already.
        mutating func print(json: JSONValue) { add(json.line) }

        private mutating func add(_ line: String) {
            bytes += line.utf8
            bytes.append(UInt8(ascii: "\n"))
            if bytes.count >= 32 << 10 { flush() }
        }

        mutating func flush() {
            if !bytes.isEmpty { write(bytes) }
            bytes.removeAll(keepingCapacity: true)
        }
    }

    static var isTerminal: Bool { isatty(STDOUT_FILENO) != 0 }

    static func print(_ text: String) { write(line(text)) }

    private static func line(_ text: String) -> [UInt8] { Array((SafeText.printable(text) + "\n").utf8) }

    /// Writes to standard output. Exits with status 2 on failure, so that output truncated by a full disk does not look
    /// complete.
    static func write(_ bytes: [UInt8]) {
        let code = ProgressPrinter.write(bytes, to: STDOUT_FILENO)
        guard code != 0 else { return }
        standardError("etcliteutl: cannot write to standard output: \(String(cString: strerror(code)).lowercased())")
        exit(2)
    }

    /// Writes a line to standard error. Failures are ignored, because they cannot be reported anywhere.
    static func standardError(_ text: String) { _ = ProgressPrinter.write(line(text), to: STDERR_FILENO) }

    static func note(_ text: String) { standardError("note: " + text) }

    static func print(json: JSONValue) { print(json.line) }

    /// Prints aligned `name: value` lines.
    static func print(table rows: [(String, String)]) {
        print(ColumnLayout.text(rows.map { [$0 + ":", $1] }, separator: " "))
    }
}
