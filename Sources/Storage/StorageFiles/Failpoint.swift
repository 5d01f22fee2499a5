import Glibc
import Synchronization

/// A named point at which a test can kill the process, as `kill -9` would (unoptimized builds only).
///
/// `ETCLITE_FAILPOINT=log.append.before-commit:3` kills at the third hit. With `:3000ms`, every hit sleeps that long,
/// to simulate long work. The thread does not count as hanging meanwhile.
package enum Failpoint {
    @inline(__always)
    package static func hit(_ name: StaticString) {
        #if FAILPOINTS
            active?.hit(name)
            observer?("\(name)")
        #endif
    }

    /// A limit that tests can lower: in unoptimized builds, the environment variable `name` overrides it.
    package static func limit(_ name: String, otherwise: Int) -> Int {
        #if FAILPOINTS
            if let text = getenv(name) { return Int(String(cString: text)) ?? otherwise }
        #endif
        return otherwise
    }

    #if FAILPOINTS
        /// For in-process tests: called at each hit, so that the test can inspect what a crash would leave.
        @TaskLocal package static var observer: (@Sendable (String) -> Void)?

        private static let active = ActiveFailpoint()

        private final class ActiveFailpoint: Sendable {
            private let name: String
            private let remainingHits: Atomic<Int>
            private let sleepMilliseconds: UInt32?

            init?() {
                guard let text = getenv("ETCLITE_FAILPOINT").map({ String(cString: $0) }), !text.isEmpty else {
                    return nil
                }
                let parts = text.split(separator: ":", maxSplits: 1)
                name = String(parts[0])
                sleepMilliseconds = parts.count > 1 && parts[1].hasSuffix("ms") ? UInt32(parts[1].dropLast(2)) : nil
                remainingHits = Atomic(parts.count > 1 ? Int(parts[1]) ?? 1 : 1)
            }

            func hit(_ hitName: StaticString) {
                guard hitName.description == name else { return }
                if let sleepMilliseconds {
                    for slept in stride(from: 0, to: sleepMilliseconds, by: 50) {
                        usleep(min(50, sleepMilliseconds - slept) * 1000)
                        DiskProgress.recordStep()
                    }
                    return
                }
                guard remainingHits.subtract(1, ordering: .relaxed).newValue == 0 else { return }
                kill(getpid(), SIGKILL)
                // The signal kills the process before this returns.
                pause()
            }
        }
    #endif
}
