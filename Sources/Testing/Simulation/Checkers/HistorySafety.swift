import Codec
import History
import HistoryStore
import Raft
import StateStore
import StorageFiles
import V2Store

/// Checks that segments and archives hold exactly what was applied, and that every gap has a cause.
struct HistorySafety {
    private struct Applied {
        let term: Term
        let time: Int64
        let contents: UInt32
        let outcome: EntryOutcome
        let hash: StateHash
    }

    /// The history of one host, over all its processes.
    struct Host {
        /// The closed segments, each with the entries after its lower bound.
        fileprivate var closed: [Range<UInt64>] = []
        /// The indexes at which a gap may end: those of snapshots, and the ends of flushes that met a fault.
        var gapEnds: Set<UInt64> = []
        /// Whether closed segments were lost before they were archived, to a full disk or a disk rollback.
        var hasLostSegments = false
        /// Whether the host may report a gap that is none. The archive itself must still be complete.
        var hasLostProgress = false
        var wasFull = false
    }

    /// Only committed entries are applied, which `StateMachineSafety` checks.
    private var applied: [UInt64: Applied] = [:]

    mutating func applied(_ entry: LogEntry, _ outcome: AppliedOutcome, hash: StateHash) {
        guard applied[entry.index.value] == nil else { return }
        applied[entry.index.value] = Applied(
            term: entry.term, time: entry.payload.time, contents: entry.checksum(after: 0),
            outcome: EntryOutcome(outcome),
            hash: hash)
    }

    private func read<Value>(_ body: () throws -> Value) throws(Violation) -> Value {
        do { return try body() } catch { throw error as? Violation ?? Violation("history files", "\(error)") }
    }

    func closed(_ file: HistoryFile, in directory: String, by host: inout Host) throws(Violation) {
        guard let segment = try read({ try Segment.open(file, in: directory) }) else { return }
        try check(segment)
        host.closed.append(segment.header.start.index..<segment.header.end.index)
    }

    private func check(_ segment: Segment) throws(Violation) {
        let header = segment.header
        let entries = try read {
            try segment.entries(
                after: header.start.index, upTo: header.end.index, limit: PageLimit(items: .max, bytes: .max))
        }
        for recorded in entries {
            let entry = recorded.entry
            let expected = applied[recorded.entry.index.value]
            guard expected?.term == entry.term, expected?.contents == entry.checksum(after: 0),
                expected?.outcome == recorded.outcome
            else {
                throw Violation(
                    "history", "entry \(entry.index) in \(header.file.name) is not the one that was applied")
            }
        }
        for mark in try read({ try segment.marks() }) { try check(mark.hash, at: mark.index, in: header.file.name) }
    }

    private func check(_ hash: StateHash, at index: UInt64, in name: String) throws(Violation) {
        guard index > 0, applied[index]?.hash != hash else { return }
        throw Violation("history", "\(name) has a state hash at index \(index) that no member had")
    }

    /// Checks a host that has closed all its segments, and whose state database is at `index`.
    func checkGaps(of host: Host, _ id: MemberID, upTo index: UInt64) throws(Violation) {
        var end: UInt64 = 0
        for range in host.closed.sorted(by: { $0.lowerBound < $1.lowerBound }) + [index..<index] {
            guard range.lowerBound <= end || host.gapEnds.contains(range.lowerBound) else {
                throw Violation(
                    "no history gap", "\(id) has not recorded the entries \(end + 1) to \(range.lowerBound)")
            }
            end = max(end, range.upperBound)
        }
    }

    /// A restore that has chosen its files, but has yet to read them.
    struct Restore {
        fileprivate let files: HistoryDirectory
        fileprivate let index: UInt64
    }

    /// The oldest state within the retention of an archive that ends at `end`; 0 without a retention.
    private func oldestRetained(_ retention: Int64, end: UInt64) -> UInt64 {
        var elapsed = Int64(0)
        var later = Int64(0)
        for index in (0...end).reversed() where retention > 0 {
            guard let time = applied[index]?.time, time != 0 else { continue }
            elapsed = elapsed + max(0, later - time)
            later = time
            if elapsed >= retention { return index }
        }
        return 0
    }

    /// Begins to restore the oldest state that pruning must keep; nil if the archive has none.
    func beginRestore(of timeline: Timeline, from archive: SimulatedArchive, retention: Int64) throws(Violation)
        -> Restore?
    {
        try read {
            let timeline = try archive.open(timeline, maxSegmentBytes: 0)
            let outline = try timeline.outline()
            let oldest = max(1, oldestRetained(retention, end: outline.windows.last?.end.index ?? 0))
            guard let window = outline.restorable.first(where: { $0.end.index >= oldest }) else { return nil }
            let index = max(oldest, window.start.index)
            return Restore(files: try timeline.openFromBase(index...index), index: index)
        }
    }

    func finish(_ restore: Restore) throws(Violation) {
        let report: HistoryReplay.Report
        let path = "/sim/replay/pruned.db"
        defer { try? FileOperations.remove(path) }
        do { report = try HistoryReplay(history: restore.files).run(upTo: restore.index, into: path) } catch {
            throw Violation("restorable archive", "pruning broke a restore of index \(restore.index): \(error)")
        }
        if case .base(let base) = report.start, !FileOperations.exists(base.path) {
            throw Violation("restorable archive", "pruning removed \(base.path), which index \(restore.index) needs")
        }
        try check(report.state.hash, at: restore.index, in: "a restore beside pruning")
    }

    /// Checks the archive after `hosts` have archived everything, and replays it.
    ///
    /// - Parameter hosts: Each with the index of its state database.
    func checkArchive(
        _ storage: SimulatedArchive, _ timeline: Timeline, hosts: [(history: Host, index: UInt64)], retention: Int64,
        scratch: String
    )
        throws(Violation)
    {
        let archive = try read { try storage.open(timeline).open() }
        // A torn file stays if its member has lost the original. The archive must then be restorable without it.
        if let unreadable = archive.unreadable.first(where: { !storage.isTorn($0.file) }) {
            throw Violation("history files", "\(unreadable.error)")
        }
        for segment in archive.segments { try check(read { try segment.open() }) }
        for base in archive.bases { try check(base.mark.hash, at: base.mark.index, in: base.path) }
        let oldest = oldestRetained(retention, end: archive.windows.last?.end.index ?? 0)
        for (host, index) in hosts where index >= oldest {
            let isComplete = host.gapEnds.isEmpty && !host.hasLostSegments
            guard archive.restorable.contains(where: { $0.contains(index) && (!isComplete || $0.contains(oldest)) })
            else {
                let windows = archive.restorable.map { "\($0.start.index)-\($0.end.index)" }
                throw Violation(
                    "restorable archive", "a member is at index \(index), but the archive restores only \(windows)")
            }
        }
        var replay = HistoryReplay(history: archive)
        replay.startsAtOldest = true
        let report = try read { try replay.run(into: scratch) }
        if let skipped = report.skipped.first { throw Violation("restorable archive", "\(skipped)") }
        try check(report.state.hash, at: report.state.applied.index.value, in: "the replay of the archive")
    }
}
