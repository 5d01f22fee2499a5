import Background
import Glibc
import Logging
import Repair
import ReplicaRuntime
import StorageFiles
import Synchronization

/// Sends a running member through start-up again, where `Healer` repairs it, by re-executing the program in the same process.
///
/// For the files this is the same as `kill -9`, so no thread has to stop cleanly on a corrupt database, and no supervisor is
/// needed.
final class HealingRestart: Sendable {
    private let configuration: ServerConfiguration
    private let arguments: [String]
    private let environment: [String: String]
    private let start = WallClock.monotonic
    private let isStopping = Atomic<Bool>(false)
    /// Several threads may find the same corruption. The first one ends the process.
    private let lock = Mutex(())

    private static let countVariable = "ETCLITE_RESTARTS"
    private static let nameVariable = "ETCLITE_PROCESS_NAME"
    /// A disk that keeps corrupting pages, or a bug that always recurs, needs an operator.
    private static let maxRestarts = 3
    /// The count starts again after this long without corruption.
    private static let quietNanoseconds: Int64 = 3_600_000_000_000

    init(_ configuration: ServerConfiguration, arguments: [String], environment: [String: String]) {
        (self.configuration, self.arguments, self.environment) = (configuration, arguments, environment)
    }

    /// After a restart, the kernel calls the process `exe`. Call this on the main thread, before any thread is created.
    static func restoreProcessName(_ environment: [String: String]) {
        if let name = environment[nameVariable] { WorkerThread.nameCurrentThread(name) }
    }

    /// A restart would lose the signal that has asked for the shutdown.
    func beginShutdown() { isStopping.store(true, ordering: .relaxed) }

    /// Handles a fatal error of the running member. Callable from any thread.
    func fail(_ error: StorageError) -> Never {
        lock.withLock { _ in
            let directory = DataDirectory(path: configuration.dataDirectory)
            if LogRepair(directory).request(after: error) {
                let obstacle = restart(because: error.description)
                Logger(label: "healing").error("this member does not repair its log now: \(obstacle)")
            }
            guard error.isCorruption(inStateOf: directory) else { ServerLifecycle.die(NextStep.describe(error, in: directory)) }
            let obstacle: String
            do throws(StorageError) {
                try CorruptionMarker(in: directory).create(reason: error.description)
                Failpoint.hit("heal.marked")
                obstacle = restart(because: error.description)
            } catch {
                obstacle = error.description
            }
            ServerLifecycle.die(
                NextStep.findRemedy(directory).appended(to: "\(error). This member does not heal now: \(obstacle)"))
        }
    }

    /// - Returns: Only if there is no restart, with the reason.
    private func restart(because reason: String) -> String {
        guard configuration.healsAutomatically else { return "--auto-heal is off" }
        let count =
            WallClock.monotonic - start > Self.quietNanoseconds ? 0 : environment[Self.countVariable].flatMap { Int($0) } ?? 0
        guard count < Self.maxRestarts else { return "it has healed \(count) times in a row; check its disk and memory" }
        Logger(label: "healing").error("\(reason); restarting to heal")
        ProcessLog.flush()
        var variables = environment
        variables[Self.countVariable] = "\(count + 1)"
        variables[Self.nameVariable] = FileOperations.readSystemFile("/proc/self/comm").map { String($0.dropLast()) }
        let argv = ([CommandLine.arguments.first ?? "etclite"] + arguments).map { strdup($0) } + [nil]
        let envp = variables.map { strdup("\($0.key)=\($0.value)") } + [nil]
        defer { for text in argv + envp { free(text) } }
        Self.closeSocketsOnExec()
        guard !isStopping.load(ordering: .relaxed) else { return "it is shutting down, and heals at its next start" }
        // The signal mask is inherited, so a signal that arrives meanwhile stays pending. The link also leads to a program that
        // an upgrade has replaced.
        execve("/proc/self/exe", argv, envp)
        return "cannot execute /proc/self/exe: \(FileOperations.errorText(errno)); it heals at its next start"
    }

    /// SwiftNIO leaves its descriptors open across `exec`. Files and pipes are either ours and marked, or named by a flag.
    private static func closeSocketsOnExec() {
        for descriptor in FileOperations.names(in: "/proc/self/fd").compactMap({ Int32($0) }) where descriptor > STDERR_FILENO {
            var status = stat()
            guard fstat(descriptor, &status) == 0, ![S_IFREG, S_IFIFO].contains(status.st_mode & S_IFMT) else { continue }
            _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC)
        }
    }
}
