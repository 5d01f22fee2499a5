import Codec
import StateStore
import StorageFiles
import Synchronization

/// The services that the archiver needs from its process. The server supplies threads and a shell, and the simulator
/// virtual ones.
package struct ArchiverHost {
    /// Runs `--archive-command` for the file at `path`, whose name in the archive is `name`. Blocks until the command
    /// ends.
    package typealias Command =
        @Sendable (_ path: String, _ name: String, CancellationToken) throws(StorageError) -> Void

    /// Blocks until the flush thread has called `StateWriter.freeze`, and returns the result.
    package typealias Freeze = @Sendable (CancellationToken) -> FrozenState?

    /// Runs the work on another thread, and then requests a step.
    package let start: (ArchiverWork) -> Void
    package let runCommand: Command
    package let freeze: Freeze
    package let report: (ArchiverEvent) -> Void
    /// Returns the store for the value of `--archive-remote`.
    package var remoteStore: (String) -> any ArchiveDestination = { Rclone($0) }

    package init(
        start: @escaping (ArchiverWork) -> Void, runCommand: @escaping Command, freeze: @escaping Freeze = { _ in nil },
        report: @escaping (ArchiverEvent) -> Void
    ) {
        self.start = start
        self.runCommand = runCommand
        self.freeze = freeze
        self.report = report
    }
}

/// The clocks at one step of the archiver.
package struct ArchiverTime: Sendable {
    package let monotonic: MonotonicTime
    /// Nanoseconds since 1970 UTC.
    package let wall: Int64

    package init(monotonic: MonotonicTime, wall: Int64) {
        self.monotonic = monotonic
        self.wall = wall
    }

    /// Converts a past time. One in the future counts as now, so that a wrong clock cannot keep a file forever.
    func monotonic(of past: Int64) -> MonotonicTime { monotonic - max(0, wall - max(0, past)) }
    func wall(of past: MonotonicTime) -> Int64 { wall - (monotonic - past) }
}

/// Work that may take long or hang, and that therefore runs apart from the archiver's steps.
package struct ArchiverWork: Sendable {
    package enum Kind: String, Sendable {
        case base, archive, audit, prune
    }

    package let kind: Kind
    package let cancellation: CancellationToken
    package let run: @Sendable () -> Void
}

/// Started work and its result. The work shares nothing else with the archiver.
final class ArchiverJob<Value: Sendable>: Sendable {
    let cancellation = CancellationToken()
    private let outcome = Mutex<Result<Value, StorageError>?>(nil)

    init(
        _ kind: ArchiverWork.Kind, on host: ArchiverHost,
        _ body: @escaping @Sendable (CancellationToken) throws(StorageError) -> Value
    ) {
        host.start(
            ArchiverWork(kind: kind, cancellation: cancellation) { [self] in
                let result = Result<Value, StorageError> { () throws(StorageError) in try body(cancellation) }
                outcome.withLock { $0 = result }
            })
    }

    /// Nil while the work runs.
    var result: Result<Value, StorageError>? { outcome.withLock { $0 } }
}
