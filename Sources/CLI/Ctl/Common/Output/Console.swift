import Glibc
import GoCompat
import OperatorText
import ProcessSupport
import Recovery

/// The standard streams of a command. Tests substitute closures that collect the output.
package struct Console: Sendable {
    package let out: @Sendable (String) -> Void
    package private(set) var err: @Sendable (String) -> Void
    /// Reads all of stdin as raw bytes.
    let readInput: @Sendable () -> [UInt8]
    /// Reads one line without echo; returns nil at the end of the input.
    let readPassword: @Sendable (_ prompt: String) -> String?
    /// The style of the text written to `out`.
    var style = OutputStyle.plain
    /// Writes raw bytes to stdout; nil if the console collects only text.
    var rawOut: (@Sendable ([UInt8]) -> Void)?
    /// Reads the next line of stdin, including its newline if it has one; returns an empty array at the end of the
    /// input. Blocks, and does not read past the line.
    var readInputLine: @Sendable () -> [UInt8] = { [] }
    /// Whether `err` writes to a terminal.
    package var isErrorTerminal = false

    /// Writes raw bytes to stdout.
    func write(_ bytes: [UInt8]) {
        if let rawOut { rawOut(bytes) } else { out(String(decoding: bytes, as: UTF8.self)) }
    }
    package func line(_ text: String) { out(text + "\n") }
    /// For a line with names that a client has chosen.
    func safeLine(_ text: String) { line(SafeText.printable(text)) }
    package func errorLine(_ text: String) { err(text + "\n") }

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
    func readCompleteLine() -> [UInt8]? {
        let line = readInputLine()
        return line.last == UInt8(ascii: "\n") ? line.dropLast() : nil
    }

    /// Asks a question on stderr. Any answer but yes, and the end of the input, mean no.
    package func confirms(_ question: String) -> Bool {
        err(question + " [y/N] ")
        defer { ProgressPrinter.noteAnswer() }
        let answer = Blanks.trimmed(String(decoding: readInputLine().filter { $0 >= 0x20 }, as: UTF8.self)).lowercased()
        return answer == "y" || answer == "yes"
    }

    /// The process's own streams. Output is unbuffered, so that a reader sees each watch event immediately and a signal
    /// loses nothing.
    static func standard(style: OutputStyle) -> Console {
        Console(
            out: { writeOutput(Array($0.utf8)) },
            err: { write($0, to: STDERR_FILENO) },
            readInput: { readAll(from: STDIN_FILENO) },
            readPassword: readLineWithoutEcho,
            style: style,
            rawOut: { writeOutput($0) },
            readInputLine: readLineOfBytes,
            isErrorTerminal: isatty(STDERR_FILENO) != 0)
    }

    /// Writes to stdout. Exits with status 1 on failure, so that output truncated by a full disk does not look
    /// complete.
    private static func writeOutput(_ bytes: [UInt8]) {
        let code = write(bytes, to: STDOUT_FILENO)
        guard code != 0 else { return }
        write(
            "Error: cannot write to standard output: \(String(cString: strerror(code)).lowercased())\n",
            to: STDERR_FILENO)
        _exit(1)
    }

    /// Writes an error message or a prompt, and ignores a failure.
    private static func write(_ text: String, to descriptor: Int32) { _ = write(Array(text.utf8), to: descriptor) }

    /// Returns 0 on success, or `errno`.
    private static func write(_ bytes: [UInt8], to descriptor: Int32) -> Int32 {
        let code = ProgressPrinter.write(bytes, to: descriptor)
        if code == EPIPE {
            // SwiftNIO ignores SIGPIPE for the whole process, but a watch piped into `head` must still exit.
            signal(SIGPIPE, SIG_DFL)
            raise(SIGPIPE)
        }
        return code
    }

    /// Returns nothing after a read error, so that a part of a value is never stored.
    static func readAll(from descriptor: Int32) -> [UInt8] {
        var all: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 64 << 10)
        while true {
            let count = chunk.withUnsafeMutableBytes { read(descriptor, $0.baseAddress, $0.count) }
            if count > 0 {
                all += chunk.prefix(count)
            } else if count == 0 || errno != EINTR {
                return count == 0 ? all : []
            }
        }
    }

    private static func readLineOfBytes() -> [UInt8] {
        var line: [UInt8] = []
        var byte: UInt8 = 0
        while true {
            let count = read(STDIN_FILENO, &byte, 1)
            if count == 1 {
                line.append(byte)
                if byte == UInt8(ascii: "\n") { return line }
            } else if count == 0 {
                return line
            } else if errno != EINTR {
                // A part of a password or a transaction must not pass for the whole.
                write(
                    "Error: cannot read standard input: \(String(cString: strerror(errno)).lowercased())\n",
                    to: STDERR_FILENO)
                _exit(1)
            }
        }
    }

    /// Keeps input that was typed before the prompt, because it often comes from a script.
    private static func readLineWithoutEcho(prompt: String) -> String? {
        write(prompt, to: STDOUT_FILENO)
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
        return readLine(strippingNewline: true)
    }
}
