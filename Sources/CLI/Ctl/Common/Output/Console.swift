import Glibc
import GoCompat
import OperatorText
import ProcessSupport
import Recovery
import StorageFiles
import Synchronization

/// The standard streams of a command. Tests substitute closures that collect the output.
///
/// What goes to a terminal is escaped here, so that no command can pass on the escape sequences of a key or a value.
package struct Console: Sendable {
    package let out: @Sendable (String) -> Void
    package private(set) var err: @Sendable (String) -> Void
    /// Reads all of stdin as raw bytes.
    let readInput: @Sendable () throws(CommandError) -> [UInt8]
    /// Reads one line without echo; returns nil at the end of the input.
    let readPassword: @Sendable (_ prompt: String) throws(CommandError) -> String?
    /// The style of the text written to `out`.
    var style = OutputStyle.plain
    /// Writes bytes to stdout; nil if the console collects only text.
    var rawOut: (@Sendable ([UInt8]) -> Void)?
    /// Writes to stdout without escaping; nil if `out` does not escape either.
    var unescapedOut: (@Sendable (String) -> Void)?
    /// Reads the next line of stdin; see `InputReader.read`.
    var readInputLine: @Sendable (InputReader.Unit) throws(CommandError) -> [UInt8] = { _ in [] }
    /// Whether `err` writes to a terminal.
    package var isErrorTerminal = false

    /// Writes bytes to stdout.
    package func write(_ bytes: [UInt8]) {
        if let rawOut { rawOut(bytes) } else { out(String(decoding: bytes, as: UTF8.self)) }
    }
    package func line(_ text: String) { out(text + "\n") }
    /// For a line with names that a client has chosen.
    func safeLine(_ text: String) { line(SafeText.printable(text)) }
    package func errorLine(_ text: String) { err(text + "\n") }

    /// For text that `style` has painted. While it has colours, the caller must have made all parts printable.
    func outPainted(_ text: String) { (style.isColoured ? unescapedOut ?? out : out)(text) }

    /// Prints a line that begins with a coloured phrase.
    func line(_ phrase: String, in colour: OutputStyle.Colour, then rest: String = "") {
        outPainted(style.paint(SafeText.printable(phrase), colour) + SafeText.printable(rest) + "\n")
    }

    package var isTerminal: Bool { style.isTerminal }

    /// Makes each line of `err` a comment of `sh`, for a command that prints a script. `kubectl exec -it` merges the
    /// two streams.
    mutating func printErrorsAsComments() {
        err = { [err] text in
            let lines = text.utf8.split(separator: UInt8(ascii: "\n"))
            err(lines.map { "# " + String(decoding: $0, as: UTF8.self) + "\n" }.joined())
        }
    }

    /// Shows progress on standard error, if that is a terminal or `isForced`, until the command ends.
    func startProgress(_ stage: String, isForced: Bool = false) {
        if isErrorTerminal || isForced { ProgressPrinter.start(stage, isForced: isForced) }
    }

    /// Returns the next line of stdin without its newline; nil if there is no newline-terminated line.
    func readCompleteLine() throws(CommandError) -> [UInt8]? {
        let line = try readInputLine(.request)
        return line.last == UInt8(ascii: "\n") ? line.dropLast() : nil
    }

    /// Asks a question on stderr. Any answer but yes, and the end of the input, mean no.
    package func confirms(_ question: String) -> Bool {
        err(question + " [y/N] ")
        defer { ProgressPrinter.noteAnswer() }
        var line: [UInt8] = []
        do throws(CommandError) { line = try readInputLine(.answer) } catch { err(error.text) }
        let answer = Blanks.trimmed(String(decoding: line.filter { $0 >= 0x20 }, as: UTF8.self)).lowercased()
        return answer == "y" || answer == "yes"
    }

    /// The process's own streams. Output is unbuffered, so that a reader sees each watch event immediately and a signal
    /// loses nothing.
    static func standard(style: OutputStyle) -> Console {
        let isOutputTerminal = isatty(STDOUT_FILENO) != 0
        let isErrorTerminal = isatty(STDERR_FILENO) != 0
        let output: @Sendable ([UInt8]) -> Void = { writeOutput(isOutputTerminal ? SafeText.forTerminal($0) : $0) }
        return Console(
            out: { output(Array($0.utf8)) },
            err: { write(isErrorTerminal ? SafeText.printable($0) : $0, to: STDERR_FILENO) },
            readInput: { () throws(CommandError) in try readStandardInput(.value) },
            readPassword: readLineWithoutEcho,
            style: style,
            rawOut: output,
            unescapedOut: { writeOutput(Array($0.utf8)) },
            readInputLine: readStandardInput,
            isErrorTerminal: isErrorTerminal)
    }

    /// Writes to stdout. Exits with status 1 on failure, so that output truncated by a full disk does not look
    /// complete.
    private static func writeOutput(_ bytes: [UInt8]) {
        let code = write(bytes, to: STDOUT_FILENO)
        guard code != 0 else { return }
        write(
            "Error: cannot write to standard output: \(String(cString: strerror(code)).lowercased())\n",
            to: STDERR_FILENO)
        ScratchPaths.removeAll()
        _exit(1)
    }

    /// Writes an error message or a prompt, and ignores a failure.
    private static func write(_ text: String, to descriptor: Int32) { _ = write(Array(text.utf8), to: descriptor) }

    /// Returns 0 on success, or `errno`.
    private static func write(_ bytes: [UInt8], to descriptor: Int32) -> Int32 {
        let code = ProgressPrinter.write(bytes, to: descriptor)
        if code == EPIPE {
            // SwiftNIO ignores SIGPIPE for the whole process, but a watch piped into `head` must still exit.
            ScratchPaths.removeAll()
            signal(SIGPIPE, SIG_DFL)
            raise(SIGPIPE)
        }
        return code
    }

    private static let input = Mutex(InputReader(STDIN_FILENO))

    private static func readStandardInput(_ unit: InputReader.Unit) throws(CommandError) -> [UInt8] {
        try input.withLock { (reader) throws(CommandError) in try reader.read(unit) }
    }

    /// The password in a line of input. Replacing invalid bytes would make different passwords equal.
    static func password(in line: [UInt8]) throws(CommandError) -> String {
        guard let text = String(validating: line, as: UTF8.self) else {
            throw CommandError(v3: "the password is not valid UTF-8")
        }
        return text.last == "\n" || text.last == "\r\n" ? String(text.dropLast()) : text
    }

    /// Keeps input that was typed before the prompt, because it often comes from a script.
    private static func readLineWithoutEcho(prompt: String) throws(CommandError) -> String? {
        write(SafeText.printable(prompt), to: STDOUT_FILENO)
        var saved = termios()
        let isTerminal = tcgetattr(STDIN_FILENO, &saved) == 0
        if isTerminal {
            var noEcho = saved
            noEcho.c_lflag &= ~tcflag_t(ECHO)
            tcsetattr(STDIN_FILENO, TCSANOW, &noEcho)
        }
        defer {
            if isTerminal { tcsetattr(STDIN_FILENO, TCSANOW, &saved) }
            write("\n", to: STDOUT_FILENO)
        }
        let line = try readStandardInput(.answer)
        return line.isEmpty ? nil : try password(in: line)
    }
}
