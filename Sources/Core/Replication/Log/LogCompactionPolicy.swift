import Raft

/// Decides when to compact the Raft log: after a number of entries or bytes or when entries expire, and never past
/// the state database's durable index.
///
/// A member that receives a snapshot needs the entries after it. The log is therefore pinned during the transfer and
/// until that member has caught up, but only up to a limit (`CompactionPin`).
package struct LogCompactionPolicy: Sendable {
    /// The number of entries between two compactions (`--snapshot-count`).
    private let entriesPerCompaction: UInt64
    /// The payload size that triggers a compaction, whatever the number of entries.
    private let bytesPerCompaction: Int
    /// The entries retained below the durable index, for slightly lagging peers and for inspection. `retainedBytes`
    /// reduces the number if entries are large.
    private let retainedEntries: UInt64
    private let retainedBytes: Int
    package static let defaultRetainedEntries: UInt64 = 5000
    package static let defaultRetainedBytes = 48 << 20
    package static let defaultBytesPerCompaction = 64 << 20
    /// The log size that the free disk space allows. A compaction retains at most half of it, and a pinned log may
    /// reach twice this size.
    package var bytesAllowed = Int.max
    /// The size of the state database, with which the retained log grows.
    package var stateBytes = 0
    /// The entries up to this one must go, however short the log is.
    package var expired: Index = 0
    /// Even on a full disk, a compaction must free enough to be worth its commit.
    private static let minBytesPerCompaction = 256 << 10
    private var compactedIndex: Index
    private var durable: Index
    private var sizes: LogSizes
    /// The commit index at the time of the outstanding request to make the state durable.
    private var durabilityRequestedAt: Index?
    private var pin = CompactionPin()
    /// There have been no writes for a while, so the log should shrink to the retained entries.
    private var isIdle = false
    /// The state database lags the applied index slightly, so the request is repeated after this many further entries.
    private static let entriesBetweenRequests: UInt64 = 256

    /// - Parameters:
    ///   - last: The last index of the log.
    ///   - bytes: The payload size of the log.
    package init(
        entriesPerCompaction: UInt64, bytesPerCompaction: Int = defaultBytesPerCompaction,
        retainedEntries: UInt64 = defaultRetainedEntries,
        retainedBytes: Int = defaultRetainedBytes,
        compactedIndex: Index, durable: Index, last: Index = 0, bytes: Int = 0
    ) {
        // Bounded, so that their sum cannot overflow.
        self.entriesPerCompaction = min(entriesPerCompaction, .max / 2)
        self.bytesPerCompaction = bytesPerCompaction
        self.retainedEntries = min(retainedEntries, .max / 2)
        self.retainedBytes = retainedBytes
        self.compactedIndex = compactedIndex
        self.durable = durable
        sizes = LogSizes(bytes: bytes, last: last, bytesPerMark: retainedBytes / 256)
    }

    /// Records that `bytes` were written and the log is durable up to `index`.
    package mutating func recordAppend(bytes: Int, upTo index: Index) {
        isIdle = false
        sizes.recordAppend(bytes: bytes, upTo: index)
    }

    package mutating func recordStateDurable(upTo index: Index, isIdle: Bool = false) {
        self.isIdle = isIdle
        guard index > durable else { return }
        durable = index
        durabilityRequestedAt = nil
    }

    mutating func snapshotStarted(to member: MemberID) {
        pin.snapshotStarted(member, at: durable, written: sizes.written)
    }

    mutating func snapshotFinished(to member: MemberID, succeeded: Bool, at now: UInt64) {
        pin.snapshotFinished(member, succeeded, at: now)
    }

    /// Records that a snapshot has replaced the state, and that the log now starts after `index`.
    mutating func snapshotInstalled(_ index: Index) {
        compactedIndex = index
        durable = max(durable, index)
        sizes.reset(at: index)
        pin = CompactionPin()
    }

    /// Members that have received a snapshot and may need the entries after it.
    var pinnedFor: [MemberID] { pin.catchingUp }

    /// The bytes that are retained for a large store even if that takes more than `retainedEntries`, so that a short
    /// absence does not cost a long transfer. The log is replicated and applied far more slowly than a snapshot is
    /// sent, so a sixteenth of the store suffices. The snapshot of a store below 16 MiB costs next to nothing.
    private var proportionalBytes: Int { stateBytes < 16 << 20 ? 0 : min(stateBytes / 16, 4 << 30, bytesAllowed / 2) }

    /// Returns the index to compact to so that the retained entries before `end` remain, or nil if no compaction is
    /// due.
    private func compactionTarget(_ end: Index) -> Index? {
        let bySize = targetBySize(end)
        return expired > compactedIndex && expired <= end ? max(expired, bySize ?? expired) : bySize
    }

    private func targetBySize(_ end: Index) -> Index? {
        let entries = end.value - min(compactedIndex.value, end.value)
        let dueBytes = bytesPerCompaction + max(0, proportionalBytes - retainedBytes)
        let isTooLarge = sizes.bytes >= min(dueBytes, max(bytesAllowed, LogCompactionPolicy.minBytesPerCompaction))
        // This runs twice for every event, and the sizes need a search.
        guard entries >= entriesPerCompaction || isTooLarge || isIdle else { return nil }
        var target = entries > retainedEntries ? Index(end.value - retainedEntries) : compactedIndex
        if let byteTarget = sizes.lastIndex(followedBy: min(retainedBytes, bytesAllowed / 2)) {
            target = max(target, min(byteTarget, end))
        }
        if proportionalBytes > 0 {
            target = min(target, sizes.estimatedIndex(followedBy: proportionalBytes, after: compactedIndex))
        }
        guard target > compactedIndex else { return nil }
        let count = target.value - compactedIndex.value
        return count >= entriesPerCompaction || isTooLarge || isIdle && count >= max(1, retainedEntries / 4)
            ? target : nil
    }

    /// Returns the index to compact to now, or nil if no compaction is due or a member still needs the entries.
    ///
    /// - Parameter matched: The match indexes of the members in `pinnedFor`.
    mutating func nextCompaction(committed: Index, at now: UInt64, matched: [MemberID: Index] = [:]) -> Index? {
        guard let target = compactionTarget(min(durable, committed)) else { return nil }
        pin.update(target, at: now, matched: matched)
        if let since = pin.oldestStart {
            let entries = target.value - min(since.index.value, target.value)
            let bytes = sizes.written - since.written
            let factor = pin.factor
            let fitsOnDisk = bytes / 2 < bytesAllowed
            let isShort =
                entries / factor < entriesPerCompaction + retainedEntries && bytes / Int(factor) < bytesPerCompaction
            if fitsOnDisk, isShort || bytes / Int(factor) < proportionalBytes { return nil }
            pin.giveUp()
        }
        sizes.compact(from: compactedIndex, to: target)
        compactedIndex = target
        return target
    }

    /// Returns true if a compaction is waiting only for the state to become durable. It returns true again only after
    /// further progress.
    mutating func wantsDurableState(committed: Index) -> Bool {
        guard compactionTarget(committed) != nil, compactionTarget(min(durable, committed)) == nil else { return false }
        if let durabilityRequestedAt,
            committed.value < durabilityRequestedAt.value + LogCompactionPolicy.entriesBetweenRequests
        {
            return false
        }
        durabilityRequestedAt = committed
        return true
    }
}
