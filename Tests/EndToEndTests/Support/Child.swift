import Foundation
import Synchronization
import Testing

/// A child process whose standard output and standard error go to one file. The process is killed on deinit.
final class Child: Sendable {
    enum Termination: Equatable, Sendable {
        case exit(Int32)
        case signal(Int32)
    }

    /// A memory statistic. The raw value is the field name in `/proc/<pid>/status`.
    enum Memory: String {
        case resident = "VmRSS"
        /// Peak resident size.
        case peak = "VmHWM"
        /// Anonymous memory. Excludes the pages of the executable, whose residency depends on the page cache.
        case anonymous = "RssAnon"
    }

    let pid: pid_t
    private let output: String
    private let cachedTermination = Mutex<Termination?>(nil)

    /// Returns the statistic in bytes. Throws if the process has exited, and skips the test under ThreadSanitizer.
    func bytes(of memory: Memory) throws -> Int {
        try Program.skipUnlessMemoryIsMeasurable()
        let text = try String(contentsOfFile: "/proc/\(pid)/status", encoding: .utf8)
        guard let line = text.split(separator: "\n").first(where: { $0.hasPrefix(memory.rawValue + ":") }),
            let match = line.firstMatch(of: /(\d+) kB/),
            let kilobytes = Int(match.1)
        else { throw Failure("no \(memory.rawValue) in \(text)") }
        return kilobytes << 10
    }

    /// - Parameters:
    ///   - environment: Added to the environment of the test process, after removing every variable that configures the
    ///     server.
    ///   - output: The path of the output file, which is created or truncated.
    init(
        _ program: String, _ arguments: [String], environment: [String: String] = [:], output: String
    ) throws {
        self.output = output
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        posix_spawn_file_actions_addopen(&actions, 0, "/dev/null", O_RDONLY, 0)
        posix_spawn_file_actions_addopen(&actions, 1, output, O_WRONLY | O_CREAT | O_TRUNC | O_APPEND, 0o600)
        posix_spawn_file_actions_adddup2(&actions, 1, 2)
        var attributes = posix_spawnattr_t()
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        var none = sigset_t()
        sigemptyset(&none)
        var all = sigset_t()
        sigfillset(&all)
        posix_spawnattr_setsigmask(&attributes, &none)
        posix_spawnattr_setsigdefault(&attributes, &all)
        posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF))

        var variables = ProcessInfo.processInfo.environment.filter {
            !$0.key.hasPrefix("ETCD_") && !$0.key.hasPrefix("ETCLITE_") && $0.key != "NOTIFY_SOCKET"
        }
        // Few end-to-end tests depend on the cost of a password hash.
        variables["ETCLITE_BCRYPT_COST"] = "4"
        // Kubernetes, etcd and the other Go programs then spend less time on collecting garbage.
        variables["GOGC"] = "400"
        variables["GOMEMLIMIT"] = "768MiB"
        // The server rejects a setting that is both a flag and a variable.
        if !arguments.contains(where: { $0.hasPrefix("--io-threads") }) {
            variables["ETCD_IO_THREADS"] = ProcessInfo.processInfo.environment["ETCLITE_TEST_IO_THREADS"]
        }
        variables.merge(environment) { $1 }
        let argv = ([program] + arguments).map { strdup($0) } + [nil]
        let envp = variables.map { strdup("\($0.key)=\($0.value)") } + [nil]
        defer { for text in argv + envp { free(text) } }
        var child: pid_t = 0
        let result = posix_spawnp(&child, program, &actions, &attributes, argv, envp)
        guard result == 0 else { throw Failure("cannot run \(program): \(String(cString: strerror(result)))") }
        pid = child
    }

    deinit { _ = kill() }

    /// The output so far.
    var text: String { String(decoding: (try? Files.read(output)) ?? [], as: UTF8.self) }

    /// The exit code or terminating signal; nil while the process is running.
    var termination: Termination? {
        cachedTermination.withLock { termination in
            if let termination { return termination }
            var status: Int32 = 0
            guard waitpid(pid, &status, WNOHANG) == pid else { return nil }
            let signal = status & 0x7f
            termination = signal == 0 ? .exit(status >> 8 & 0xff) : .signal(signal)
            return termination
        }
    }

    /// Waits for the process to terminate. Returns nil on timeout.
    func wait(seconds: Double) -> Termination? {
        _ = eventually(within: seconds) { termination != nil }
        return termination
    }

    func send(_ signal: Int32) {
        // Never signal a reaped process: its pid may have been reused.
        cachedTermination.withLock { if $0 == nil { _ = Glibc.kill(pid, signal) } }
    }

    /// Sends SIGKILL and waits for the process to terminate.
    @discardableResult
    func kill() -> Termination? {
        send(SIGKILL)
        return wait(seconds: 10)
    }
}

/// Runs a program to completion and captures its output.
struct Run {
    let termination: Child.Termination
    let text: String

    init(
        _ program: String, _ arguments: [String], environment: [String: String] = [:], seconds: Double = 60
    ) throws {
        let output = FileManager.default.temporaryDirectory.path + "/etclite-e2e-run-\(UUID().uuidString)"
        defer { Files.remove(output) }
        let child = try Child(program, arguments, environment: environment, output: output)
        guard let termination = child.wait(seconds: seconds) else {
            child.kill()
            throw Failure("\(program) \(arguments) is still running after \(seconds) s; output: \(child.text)")
        }
        self.termination = termination
        text = child.text
    }

    var succeeded: Bool { termination == .exit(0) }
}

/// The programs under test, and the tools used to inspect their files.
enum Program {
    static let server = path("etclite")
    static let offlineTool = path("etcliteutl")
    static let client = path("etclitectl")

    /// Looks in `ETCLITE_BIN` if it is set, otherwise in the directory of the test executable.
    private static func path(_ name: String) -> String {
        if let directory = ProcessInfo.processInfo.environment["ETCLITE_BIN"] { return directory + "/" + name }
        let tests =
            (try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe")) ?? CommandLine.arguments[0]
        return URL(fileURLWithPath: tests).deletingLastPathComponent().path + "/" + name
    }

    static func etcliteutl(_ arguments: String..., environment: [String: String] = [:]) throws -> Run {
        try Run(offlineTool, arguments, environment: environment)
    }

    /// Runs the stock `sqlite3` shell, without etclite's VFS.
    static func sqlite3(_ file: String, _ sql: String, mode: String = "-list") throws -> Run {
        try Run("sqlite3", ["-batch", mode, file, sql])
    }

    /// Whether the programs are built with ThreadSanitizer, whose shadow memory counts as theirs.
    static let isSanitized = ProcessInfo.processInfo.environment["ETCLITE_TEST_SANITIZED"] != nil

    static func skipUnlessMemoryIsMeasurable() throws {
        if isSanitized { try Test.cancel("measures memory, which ThreadSanitizer multiplies") }
    }

    static func skipUnlessInstalled(_ names: String...) throws {
        for name in names where !isInstalled(name) { try Test.cancel("needs \(name)") }
    }

    static func isInstalled(_ name: String) -> Bool {
        (ProcessInfo.processInfo.environment["PATH"] ?? "").split(separator: ":").contains {
            access("\($0)/\(name)", X_OK) == 0
        }
    }
}

extension Program {
    /// The system interpreter, which sees Debian's Python packages even if another one comes first in `PATH`.
    struct Python: Sendable {
        let path = "/usr/bin/python3"

        func has(_ module: String) -> Bool { (try? Run(path, ["-c", "import \(module)"]))?.succeeded ?? false }
    }

    static let python = Python()

    /// Whether `etcd` is installed and is version 3.4, the last one that serves the v2 API from its own store.
    static func isEtcd34(_ etcd: String) -> Bool {
        isInstalled(etcd) && ((try? Run(etcd, ["--version"]))?.text.contains("etcd Version: 3.4.") ?? false)
    }
}
