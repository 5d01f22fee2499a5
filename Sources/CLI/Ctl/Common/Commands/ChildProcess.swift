import Glibc
import OperatorText
import Subprocess

/// Runs the programs of the watch and lock commands, and reports failures with the error texts of Go's `os/exec`.
///
/// Except with `capture`, a program reads from `/dev/null` and inherits stdout, stderr and the process group, so Ctrl-C
/// reaches it directly. The client never signals it. Its words and its variables are `ByteText`.
package enum ChildProcess {
    /// The reason why a program did not start, or did not succeed.
    struct Failure: Equatable {
        let text: String
        /// The status with which `etcdctl lock` exits: the program's own, 255 after a signal, and 1 if it did not start.
        var status: Int32 = 1
    }

    /// An error of kubectl may quote a whole object.
    private static let maxOutputBytes = 16 << 20

    /// Runs a program from `$PATH` with this input, and collects its output. Throws if the program cannot start.
    package static func capture(_ program: String, _ arguments: [String], input: [UInt8] = []) async throws -> (
        isSuccess: Bool, output: [UInt8], errors: [UInt8]
    ) {
        let result = try await Subprocess.run(
            .name(program), arguments: Arguments(arguments), input: .array(input),
            output: .bytes(limit: maxOutputBytes),
            error: .bytes(limit: maxOutputBytes))
        return (result.terminationStatus.isSuccess, result.standardOutput, result.standardError)
    }

    /// Runs a program and waits for it to exit, even if the task is cancelled.
    ///
    /// - Parameter words: The program and its arguments.
    /// - Returns: Nil on success.
    static func run(_ words: [String], environment: [String: String]) async -> Failure? {
        // Subprocess kills the child of a cancelled task. An unstructured task does not inherit the cancellation.
        await Task { await execute(words, environment: environment, onStart: {}) }.value
    }

    /// Starts a program without waiting for it to exit, so that a slow `exec-watch` handler does not delay the next
    /// event.
    ///
    /// - Returns: The error text; nil if the program started.
    static func start(_ words: [String], environment: [String: String]) async -> String? {
        let (outcomes, continuation) = AsyncStream.makeStream(of: String?.self)
        Task {
            let failure = await execute(words, environment: environment, onStart: { continuation.yield(nil) })
            continuation.yield(failure?.text)
        }
        for await outcome in outcomes { return outcome }
        return nil
    }

    private static func execute(_ words: [String], environment: [String: String], onStart: @Sendable () -> Void) async
        -> Failure?
    {
        let program = words.first ?? ""
        let arguments = words.dropFirst().map(cString)
        var path = program
        // Subprocess takes the path only as text, so the shell finds and starts a program whose name is not.
        let isText = ByteText.isPlain(program)
        if isText, !program.contains("/") {
            guard let found = try? await Executable.name(program).resolveExecutablePath(in: .inherit) else {
                return Failure(text: "exec: \"\(program)\": executable file not found in $PATH")
            }
            path = found.string
        }
        if isText {
            // Subprocess reports a file that cannot be executed as missing, so these checks find the real reason.
            var file = stat()
            guard stat(path, &file) == 0, access(path, X_OK) == 0 else { return startFailure(errno, path) }
            guard file.st_mode & S_IFMT == S_IFREG else { return startFailure(EACCES, path) }
        }
        var configuration = Configuration(
            executable: .path(.init(path)),
            arguments: Arguments(executablePathOverride: cString(program), remainingValues: arguments),
            environment: accepted(environment))
        if isHangupIgnored || !isText {
            // Subprocess resets every signal to its default action, but a program under `nohup` must survive a hangup.
            let script = (isHangupIgnored ? "trap '' HUP; " : "") + #"exec "$0" "$@""#
            configuration.executable = .path("/bin/sh")
            configuration.arguments = Arguments(["-c", script, path].map(cString) + arguments)
        }
        do {
            let result = try await Subprocess.run(
                configuration, input: .none, output: .currentStandardOutput, error: .currentStandardError
            ) { _ in onStart() }
            switch result.terminationStatus {
            case .exited(let status): return status == 0 ? nil : Failure(text: "exit status \(status)", status: status)
            case .signaled(let number):
                return Failure(text: "signal: \(String(cString: strsignal(number)).lowercased())", status: 255)
            }
        } catch {
            return startFailure((error as? SubprocessError)?.underlyingError?.rawValue ?? EINVAL, path)
        }
    }

    private static func startFailure(_ code: Int32, _ path: String) -> Failure {
        Failure(text: "fork/exec \(path): \(String(cString: strerror(code)).lowercased())")
    }

    /// Returns the environment in a form that Subprocess accepts: no name starts with a digit, and each value ends
    /// before its first NUL byte. Otherwise a stored value with such a byte would end `exec-watch`.
    private static func accepted(_ environment: [String: String]) -> Environment {
        let digits = UInt8(ascii: "0")...UInt8(ascii: "9")
        let entries = environment.filter { !digits.contains($0.key.utf8.first ?? 0) }
        return .custom(entries.map { cString("\($0.key)=\($0.value)") })
    }

    private static func cString(_ text: String) -> [UInt8] { Array(ByteText.bytes(text).prefix { $0 != 0 }) + [0] }

    private static var isHangupIgnored: Bool {
        var action = sigaction()
        sigaction(SIGHUP, nil, &action)
        // The handler is the first field, and its name differs between C libraries.
        return withUnsafeBytes(of: action) { $0.load(as: Int.self) } == unsafeBitCast(SIG_IGN, to: Int.self)
    }
}
