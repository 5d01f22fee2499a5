import Glibc
import StorageFiles
import Synchronization

/// Runs `--archive-command` or `--restore-command` with `/bin/sh`.
package struct ArchiveCommand: Sendable {
    private let template: String
    private let isInteractive: Bool

    /// A command is killed after this time, and one more second for each 256 KiB of the file.
    private static let minSeconds = Failpoint.limit("ETCLITE_ARCHIVE_COMMAND_SECONDS", otherwise: 120)
    /// The end of the output is quoted in the log.
    private static let maxOutputBytes = 512

    /// Held while a command runs, so that `reapOrphans` cannot take its exit status.
    private static let children = Mutex(())

    /// Reaps what commands have left running. In a container the server is process 1, and inherits those processes.
    package static func reapOrphans() {
        guard getpid() == 1 else { return }
        children.withLockIfAvailable { _ in while waitpid(-1, nil, WNOHANG) > 0 {} }
    }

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
        try Self.children.withLock { (_) throws(StorageError) in try runAlone(path: path, name: name, cancellation) }
    }

    private func runAlone(path: String, name: String, _ cancellation: CancellationToken) throws(StorageError) {
        let seconds = Self.minSeconds + (FileOperations.size(path) ?? 0) >> 18
        var ends: [Int32] = [-1, -1]
        guard socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) == 0 else {
            throw .failed("cannot start the command: \(FileOperations.errorText(errno))")
        }
        // The writing end stays open here too, so that `poll` waits when the command has closed its output.
        defer { for end in ends { close(end) } }
        let pid = try spawn(text(path: Self.absolute(path), name: name), output: ends[1])
        let deadline = SuspendingClock.now + .seconds(seconds)
        var status = Int32(0)
        var output = [UInt8]()
        while true {
            let ended = waitpid(pid, &status, WNOHANG)
            guard ended >= 0 else { throw .failed("cannot wait for the command: \(FileOperations.errorText(errno))") }
            Self.read(ends[0], into: &output, milliseconds: ended == 0 ? 20 : 0)
            if ended != 0 { break }
            guard !isInteractive, cancellation.isCancelled || SuspendingClock.now > deadline else { continue }
            kill(-pid, SIGKILL)
            waitpid(pid, &status, 0)
            throw .failed("the command did not end within \(seconds) s and was killed")
        }
        guard status != 0 else { return }
        let ending = status & 0x7F == 0 ? "exited with status \(status >> 8)" : "was killed by signal \(status & 0x7F)"
        let words = output.split { $0 <= 0x20 || $0 == 0x7F }.map { String(decoding: $0, as: UTF8.self) }
        throw .failed("the command \(ending)" + (words.isEmpty ? "" : ": " + words.joined(separator: " ")))
    }

    private static func read(_ descriptor: Int32, into output: inout [UInt8], milliseconds: Int32) {
        var request = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
        guard poll(&request, 1, milliseconds) > 0 else { return }
        var buffer = [UInt8](repeating: 0, count: 1 << 18)
        let count = Glibc.read(descriptor, &buffer, buffer.count)
        output = (output + buffer[..<max(0, count)].suffix(maxOutputBytes)).suffix(maxOutputBytes)
    }

    private static func absolute(_ path: String) -> String {
        guard !path.hasPrefix("/"), let directory = getcwd(nil, 0) else { return path }
        defer { free(directory) }
        return String(cString: directory) + "/" + path
    }

    /// Starts a shell without the caller's descriptors and signal settings. Its own process group lets a timeout kill
    /// its children.
    private func spawn(_ text: String, output: Int32) throws(StorageError) -> pid_t {
        var actions = posix_spawn_file_actions_t()
        var attributes = posix_spawnattr_t()
        posix_spawn_file_actions_init(&actions)
        posix_spawnattr_init(&attributes)
        defer {
            posix_spawn_file_actions_destroy(&actions)
            posix_spawnattr_destroy(&attributes)
        }
        posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0)
        for target in [STDOUT_FILENO, STDERR_FILENO] { posix_spawn_file_actions_adddup2(&actions, output, target) }
        for descriptor in FileOperations.names(in: "/proc/self/fd").compactMap({ Int32($0) })
        where descriptor > STDERR_FILENO && fcntl(descriptor, F_GETFD) & FD_CLOEXEC == 0 {
            posix_spawn_file_actions_addclose(&actions, descriptor)
        }
        var none = sigset_t()
        var all = sigset_t()
        sigemptyset(&none)
        sigfillset(&all)
        posix_spawnattr_setsigmask(&attributes, &none)
        posix_spawnattr_setsigdefault(&attributes, &all)
        posix_spawnattr_setflags(
            &attributes,
            Int16(POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | (isInteractive ? 0 : POSIX_SPAWN_SETPGROUP)))
        let arguments = [strdup("/bin/sh"), strdup("-c"), strdup(text)]
        defer { for argument in arguments { free(argument) } }
        var pid: pid_t = 0
        let result = posix_spawn(&pid, "/bin/sh", &actions, &attributes, arguments + [nil], environ)
        guard result == 0 else { throw .failed("cannot start /bin/sh: \(FileOperations.errorText(result))") }
        return pid
    }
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
