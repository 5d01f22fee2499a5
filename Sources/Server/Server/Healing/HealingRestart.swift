import Codec
import Logging
import Repair
import ReplicaRuntime
import StorageFiles
import Synchronization

/// Restarts a running member that has found corruption, so that `Healer` repairs it at start-up.
final class HealingRestart: Sendable {
    private let configuration: ServerConfiguration
    private let process: ProcessRestart
    private let earlierRestarts: Int
    private let start = WallClock.monotonic
    /// Several threads may find the same corruption. The first one ends the process.
    private let lock = Mutex(())

    private static let countVariable = "ETCLITE_RESTARTS"
    /// A disk that keeps corrupting pages, or a bug that always recurs, needs an operator.
    private static let maxRestarts = 3
    /// The count starts again after this long without corruption.
    private static let quietNanoseconds: Int64 = 3_600_000_000_000

    init(_ configuration: ServerConfiguration, process: ProcessRestart, environment: [String: String]) {
        self.configuration = configuration
        self.process = process
        earlierRestarts = environment[Self.countVariable].flatMap { Int($0) } ?? 0
    }

    /// Handles a fatal error of the running member. Callable from any thread.
    func fail(_ error: StorageError) -> Never {
        lock.withLock { _ in
            let directory = DataDirectory(path: configuration.dataDirectory)
            if LogRepair(directory).request(after: error) {
                let obstacle = restart(because: error.description)
                Logger(label: "healing").error("this member does not repair its log now: \(obstacle)")
            }
            guard error.isCorruption(inStateOf: directory) else {
                ServerLifecycle.die(NextStep.describe(error, in: directory))
            }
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
        let count = WallClock.monotonic - start > Self.quietNanoseconds ? 0 : earlierRestarts
        guard count < Self.maxRestarts else {
            return "it has healed \(count) times in a row; check its disk and memory"
        }
        Logger(label: "healing").error("\(reason); restarting to heal")
        return process.execute(setting: Self.countVariable, to: "\(count + 1)") + "; it heals at its next start"
    }
}
