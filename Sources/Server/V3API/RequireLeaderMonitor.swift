import APICommon
import NIOCore
import ReplicaRuntime

/// Ends the streams that require a leader after none has been known for a while, as etcd does. A client of a
/// partitioned member should switch to another member instead of waiting for events that cannot arrive.
final class RequireLeaderMonitor {
    private struct Stream {
        /// Becomes nil when the call ends.
        weak var caller: Caller?
        let end: () -> Void
    }

    private let replica: any ReplicaBackend
    private let loop: any EventLoop
    private var streams: [Stream] = []
    private var secondsWithoutLeader = 0
    private var isCheckScheduled = false

    /// Three election timeouts, rounded up to seconds.
    private var maxSecondsWithoutLeader: Int {
        max(1, Int(clamping: (3 * replica.status.electionTimeoutMilliseconds + 999) / 1000))
    }

    init(replica: any ReplicaBackend, loop: any EventLoop) {
        self.replica = replica
        self.loop = loop
    }

    func add(_ caller: Caller, end: @escaping () -> Void) {
        streams.append(Stream(caller: caller, end: end))
        if !isCheckScheduled { scheduleCheck() }
    }

    private func scheduleCheck() {
        isCheckScheduled = true
        loop.assumeIsolated().scheduleTask(in: .seconds(1), checkLeader)
    }

    private func checkLeader() {
        isCheckScheduled = false
        streams.removeAll { $0.caller == nil }
        secondsWithoutLeader = replica.status.leader == 0 ? secondsWithoutLeader + 1 : 0
        if secondsWithoutLeader >= maxSecondsWithoutLeader {
            for stream in exchange(&streams, with: []) where stream.caller != nil { stream.end() }
        }
        if !streams.isEmpty { scheduleCheck() }
    }
}
