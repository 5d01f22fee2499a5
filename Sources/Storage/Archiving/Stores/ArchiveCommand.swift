import StorageFiles

/// Runs `--archive-command` or `--restore-command` with `/bin/sh`.
package struct ArchiveCommand: Sendable {
    private let template: String
    private let isInteractive: Bool

    static let minSeconds: Int = Failpoint.limit("ETCLITE_ARCHIVE_COMMAND_SECONDS", otherwise: 120)
    /// The end of the output is quoted in the log.
    private static let maxOutputBytes = 512

    /// - Parameter isInteractive: Whether the command shares the caller's terminal, so that it can ask for a passphrase
    ///   and be interrupted. It then has no time limit.
    package init(_ template: String, isInteractive: Bool = false) {
        self.template = template
        self.isInteractive = isInteractive
    }

    /// Replaces `%p`, `%f` and `%%` as PostgreSQL does. Any other `%` stays, so `date +%s` needs no escaping.
    ///
    /// The path becomes one word for the shell, whether or not the template has quotes around `%p`.
    package func text(path: String, name: String) -> String {
        var text = ""
        var rest = template[...]
        var quoting = ShellQuoting()
        while let character = rest.popFirst() {
            quoting.advance(over: character)
            if character == "%",
                let replacement = rest.first.flatMap({ ["p": quoting.escape(path), "f": name, "%": "%"][$0] })
            {
                text += replacement
                rest.removeFirst()
            } else {
                text.append(character)
            }
        }
        return text
    }

    /// Blocks until the command has ended, and throws unless its status is 0. The error omits the command, which may
    /// contain a password.
    package func run(path: String, name: String, _ cancellation: CancellationToken) throws(StorageError) {
        let seconds = Self.minSeconds + Self.seconds(toTransfer: FileOperations.size(path) ?? 0)
        let words = ["/bin/sh", "-c", text(path: ChildProgram.absolute(path), name: name)]
        let shell = ChildProgram("/bin/sh", arguments: words, seconds: isInteractive ? nil : seconds)
        let outcome = try shell.run(as: "the command", cancellation, separatesOutput: false)
        guard let failure = outcome.failure else { return }
        let output = ChildProgram.words(in: Array(outcome.messages.suffix(Self.maxOutputBytes)))
        throw .failed("the command \(failure)" + (output.isEmpty ? "" : ": " + output.joined(separator: " ")))
    }

    /// One second for each 256 KiB.
    static func seconds(toTransfer bytes: Int) -> Int { bytes >> 18 }
}

/// The quotes and command substitutions that are open at one point of a shell command.
private struct ShellQuoting {
    /// The characters that will close them, innermost last.
    private var closers: [Character] = []
    /// Nil after a character that was escaped or in single quotes.
    private var previous: Character?

    mutating func advance(over character: Character) {
        let last = previous.take()
        let inner = closers.last
        if last == "\\" { return }
        if character == inner {
            closers.removeLast()
        } else if inner != "'" {
            previous = character
            if character == "\"" || character == "`" || character == "'" && inner != "\"" { closers.append(character) }
            if character == "(", last == "$" || inner != "\"" { closers.append(")") }
        }
    }

    /// Returns the text that stands for `word` at this point.
    func escape(_ word: String) -> String {
        if word.allSatisfy({ $0.isLetter || $0.isNumber || "/._-+:@=,".contains($0) }) { return word }
        if closers.last == "\"" { return word.map { "\"\\$`".contains($0) ? "\\\($0)" : "\($0)" }.joined() }
        let escaped = word.replacing("'", with: "'\\''")
        return closers.last == "'" ? escaped : "'\(escaped)'"
    }
}
