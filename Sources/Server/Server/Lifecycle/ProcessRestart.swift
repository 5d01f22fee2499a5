import Background
import Glibc
import OperatorText
import Platform
import StorageFiles
import Synchronization

/// Sends a running member through start-up again, by re-executing the program in the same process.
///
/// For the files this is the same as `kill -9`, so no thread has to stop cleanly, and no supervisor is needed.
final class ProcessRestart: Sendable {
    private let arguments: [String]
    private let environment: [String: String]
    private let isStopping = Atomic<Bool>(false)

    /// Tells the next start to set the data directory aside, and holds the ID of its member. No later start inherits
    /// it.
    static let setAsideVariable = "ETCLITE_SET_ASIDE"
    private static let nameVariable = "ETCLITE_PROCESS_NAME"

    init(arguments: [String], environment: [String: String]) {
        self.arguments = arguments
        self.environment = environment.filter { $0.key != Self.setAsideVariable }
    }

    /// After a restart, the kernel calls the process `exe`. Call this on the main thread, before any thread is created.
    static func restoreProcessName(_ environment: [String: String]) {
        if let name = environment[nameVariable] { WorkerThread.nameCurrentThread(name) }
    }

    static func hasRestarted(_ environment: [String: String]) -> Bool { environment[nameVariable] != nil }

    /// A restart would lose the signal that has asked for the shutdown.
    func beginShutdown() { isStopping.store(true, ordering: .relaxed) }

    /// Callable from any thread.
    ///
    /// - Returns: Only if there is no restart, with the reason.
    func execute(setting name: String, to value: String) -> String {
        ProcessLog.flush()
        var variables = environment
        variables[name] = value
        variables[Self.nameVariable] = FileOperations.readSystemFile("/proc/self/comm").map { String($0.dropLast()) }
        let argv = ([CommandLine.arguments.first ?? "etclite"] + arguments).map { strdup($0) } + [nil]
        let envp = variables.map { strdup(ByteText.bytes("\($0.key)=\($0.value)") + [0]) } + [nil]
        defer { for text in argv + envp { free(text) } }
        Self.closeSocketsOnExec()
        guard !isStopping.load(ordering: .relaxed) else { return "it is shutting down" }
        // The signal mask is inherited, so a signal that arrives meanwhile stays pending. The link also leads to a
        // program that an upgrade has replaced.
        execve("/proc/self/exe", argv, envp)
        return "cannot execute /proc/self/exe: \(FileOperations.errorText(errno))"
    }

    /// SwiftNIO leaves its descriptors open across `exec`. Files and pipes are either ours and marked, or named by a
    /// flag.
    private static func closeSocketsOnExec() {
        for descriptor in FileOperations.names(in: "/proc/self/fd").compactMap({ Int32($0) })
        where descriptor > STDERR_FILENO {
            var status = stat()
            guard fstat(descriptor, &status) == 0, ![S_IFREG, S_IFIFO].contains(status.st_mode & S_IFMT) else {
                continue
            }
            _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC)
        }
    }
}
