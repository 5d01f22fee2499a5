import Codec
import Glibc
import NIOConcurrencyHelpers
import StorageFiles
import Workers

/// Applies one `PacingRule` to the threads of the process.
package enum WritePacer {
    static let rule = NIOLockedValueBox(PacingRule())

    /// Paces all that `body` writes on this thread.
    package static func run<Value, Failure>(
        backlog: @escaping () -> Double = { 0 }, _ body: () throws(Failure) -> Value
    )
        throws(Failure) -> Value
    {
        try DiskPacing.run(pause: { pause(backlog: backlog()) }, isBehind: { backlog() >= 1 }, body)
    }

    private static func pause(backlog: Double) {
        let nanoseconds = rule.withLockedValue { $0.pauseAfterSlice(backlog: backlog, at: WallClock.monotonic) }
        if nanoseconds > 0 { usleep(UInt32(nanoseconds / 1000)) }
    }
}
