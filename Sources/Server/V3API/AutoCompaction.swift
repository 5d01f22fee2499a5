import DequeModule
import NIOCore

/// The MVCC history that automatic compaction retains (`--auto-compaction-mode`, `--auto-compaction-retention`).
package enum CompactionRetention: Equatable, Sendable {
    case all
    /// This many revisions before the current one, checked every five minutes.
    case revisions(Int64)
    /// The revisions of the last this many seconds.
    case seconds(Int64)
}

/// Compacts the MVCC store periodically, as etcd does: only on the leader, and only once the history exceeds the
/// retention.
package final class AutoCompaction {
    private let context: ServiceContext
    private let retention: CompactionRetention
    /// The time between two checks.
    private let interval: TimeAmount
    /// The current revision at each check, oldest first.
    private var samples: Deque<Int64> = []
    /// The number of checks that span the retention period.
    private let checksPerRetention: Int
    private var checksSinceCompaction = 0
    /// The minimum number of checks between two compactions.
    private let checksPerCompaction: Int

    package init(_ context: ServiceContext, _ retention: CompactionRetention) {
        self.context = context
        self.retention = retention
        switch retention {
        case .all, .revisions:
            interval = .minutes(5)
            checksPerRetention = 1
            checksPerCompaction = 1
        case .seconds(let seconds):
            // A tenth of the retention period, or of an hour if that is shorter.
            let interval = max(1, min(seconds, 3600) / 10)
            self.interval = .seconds(interval)
            checksPerRetention = Int(clamping: max(1, seconds / interval))
            checksPerCompaction = 10
        }
    }

    package func start() {
        if retention == .all { return }
        context.loop.assumeIsolated().scheduleTask(in: interval) { [self] in
            compactIfDue()
            start()
        }
    }

    func compactIfDue() {
        let (current, compacted) = context.kv.revisions
        var target: Int64 = 0
        if case .revisions(let count) = retention {
            target = current - count
        } else {
            samples.append(current)
            checksSinceCompaction += 1
            guard samples.count > checksPerRetention else { return }
            if samples.count > checksPerRetention + 1 { samples.removeFirst() }
            // The first compaction happens as soon as the history is long enough.
            guard checksSinceCompaction >= checksPerCompaction else { return }
            target = samples[0]
        }
        // A follower keeps sampling, so that it has the history when it becomes the leader.
        guard target > compacted, context.replica.status.isLeader else { return }
        checksSinceCompaction = 0
        context.kv.propose(.compact(revision: target), client: []) { _ in }
    }
}
