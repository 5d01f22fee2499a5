import Raft

/// Delays log compaction for members that are receiving a snapshot, or have received one and need the entries after it.
///
///     started ──> sending ──> arrived ──> caught up
///                    │           └ no progress for 30 s: released
///                    └ failed: released
///
/// One slow member must not make the log grow forever. Once `factor` compactions are overdue since the snapshot
/// started, the log is compacted anyway and the member needs another snapshot. The factor then doubles, up to a limit,
/// so any member that can copy a snapshot within that limit eventually catches up.
struct CompactionPin: Sendable {
    /// The position and cumulative size of the log when a snapshot was started.
    struct Start: Sendable {
        var index: Index
        var written: Int
    }

    private var sending: [MemberID: Start] = [:]
    private var arrived: [MemberID: (start: Start, matched: Index, until: UInt64)] = [:]
    /// The number of compactions that may be overdue.
    private(set) var factor = minFactor

    static let minFactor: UInt64 = 8
    static let maxFactor: UInt64 = 256
    /// The time that a member has to install a snapshot and then make progress. etcd waits equally long.
    static let stallTimeoutMilliseconds: UInt64 = 30_000

    var catchingUp: [MemberID] { Array(arrived.keys) }

    /// The start of the oldest snapshot that pins the log, or nil if the log is not pinned.
    var oldestStart: Start? {
        (sending.values.map(\.self) + arrived.values.map(\.start)).min { $0.index < $1.index }
    }

    mutating func snapshotStarted(_ member: MemberID, at index: Index, written: Int) {
        arrived[member] = nil
        sending[member] = Start(index: index, written: written)
    }

    mutating func snapshotFinished(_ member: MemberID, _ succeeded: Bool, at now: UInt64) {
        guard let start = sending.removeValue(forKey: member), succeeded else { return }
        arrived[member] = (start, 0, now + Self.stallTimeoutMilliseconds)
    }

    /// Releases the members that have caught up with `target` or have made no progress for too long.
    mutating func update(_ target: Index, at now: UInt64, matched: [MemberID: Index]) {
        for (member, state) in arrived {
            let index = matched[member]
            if let index, index >= target {
                arrived[member] = nil
                if oldestStart == nil { factor = Self.minFactor }
            } else if let index, index > state.matched {
                arrived[member] = (state.start, index, now + Self.stallTimeoutMilliseconds)
            } else if now >= state.until {
                arrived[member] = nil
            }
        }
    }

    /// Releases all pins, so the snapshots in progress will be too old, and doubles the allowance for the next attempt.
    mutating func giveUp() {
        sending.removeAll()
        arrived.removeAll()
        factor = min(factor * 2, Self.maxFactor)
    }
}
