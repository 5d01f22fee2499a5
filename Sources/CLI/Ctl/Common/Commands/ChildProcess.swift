import Foundation

#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#endif

/// Starts the programs that the watch and lock commands run. They inherit stdout and stderr. `exec-watch` does not wait for its
/// program, so that a slow handler does not delay the next event.
enum ChildProcess {
    struct StartError: Error {
        let text: String
    }

    static func start(
        _ program: String, arguments: [String], environment: [String: String]
    ) throws(StartError) {
        let pid = try spawn(program, arguments: arguments, environment: environment)
        // Reap the child so that it does not remain a zombie.
        Thread.detachNewThread { _ = waitForExit(of: pid) }
    }

    /// Runs a program and waits for it to exit.
    ///
    /// - Parameter words: The program and its arguments.
    /// - Returns: The error text that Go's `os/exec` would give; nil on success.
    static func run(_ words: [String], environment: [String: String]) async -> String? {
        await withCheckedContinuation { continuation in
            Thread.detachNewThread {
                do throws(StartError) {
                    let pid = try spawn(words.first ?? "", arguments: Array(words.dropFirst()), environment: environment)
                    continuation.resume(returning: waitForExit(of: pid))
                } catch {
                    continuation.resume(returning: error.text)
                }
            }
        }
    }

    private static func waitForExit(of process: pid_t) -> String? {
        var status: Int32 = 0
        while waitpid(process, &status, 0) == -1 {
            guard errno == EINTR else { return "waitid: \(String(cString: strerror(errno)).lowercased())" }
        }
        let signal = status & 0x7f
        if signal != 0 { return "signal: \(String(cString: strsignal(signal)).lowercased())" }
        return status == 0 ? nil : "exit status \(status >> 8 & 0xff)"
    }

    private static func spawn(
        _ program: String, arguments: [String], environment: [String: String]
    ) throws(StartError) -> pid_t {
        var attributes = posix_spawnattr_t()
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        // SwiftNIO ignores SIGPIPE, and the client may override SIGINT and SIGTERM. Reset them, because a child inherits ignored
        // signals.
        var defaultSignals = sigset_t()
        sigemptyset(&defaultSignals)
        for signal in [SIGPIPE, SIGINT, SIGTERM] { sigaddset(&defaultSignals, signal) }
        posix_spawnattr_setsigdefault(&attributes, &defaultSignals)
        posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETSIGDEF))
        var files = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&files)
        defer { posix_spawn_file_actions_destroy(&files) }
        posix_spawn_file_actions_addopen(&files, STDIN_FILENO, "/dev/null", O_RDONLY, 0)

        let words = CStrings([program] + arguments)
        let variables = CStrings(environment.map { "\($0.key)=\($0.value)" })
        defer {
            words.free()
            variables.free()
        }
        var process = pid_t()
        let code = posix_spawnp(&process, program, &files, &attributes, words.pointers, variables.pointers)
        guard code == 0 else { throw StartError(text: startErrorText(of: program, errno: code)) }
        return process
    }

    /// Returns the error text of Go's `os/exec`.
    private static func startErrorText(of program: String, errno code: Int32) -> String {
        let reason = String(cString: strerror(code)).lowercased()
        if program.contains("/") { return "fork/exec \(program): \(reason)" }
        return code == ENOENT
            ? "exec: \"\(program)\": executable file not found in $PATH" : "exec: \"\(program)\": \(reason)"
    }
}

/// A null-terminated array of C strings.
private struct CStrings {
    let pointers: [UnsafeMutablePointer<CChar>?]

    init(_ texts: [String]) {
        pointers = texts.map { strdup($0) } + [nil]
    }

    func free() {
        for pointer in pointers { Foundation.free(pointer) }
    }
}
