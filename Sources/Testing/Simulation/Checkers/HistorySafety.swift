import Codec
import History
import Raft
import Storage
import V2Store

/// Checks that segments and archives hold exactly what was applied, and that every gap has a cause.
struct HistorySafety {
    private struct Applied {
        let term: Term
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
            term: entry.term, contents: entry.checksum(after: 0), outcome: EntryOutcome(outcome), hash: hash)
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
            try segment.entries(after: header.start.index, upTo: header.end.index, limit: PageLimit(items: .max, bytes: .max))
        }
        for recorded in entries {
            let (entry, expected) = (recorded.entry, applied[recorded.entry.index.value])
            guard expected?.term == entry.term, expected?.contents == entry.checksum(after: 0),
                expected?.outcome == recorded.outcome
            else { throw Violation("history", "entry \(entry.index) in \(header.file.name) is not the one that was applied") }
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
                throw Violation("no history gap", "\(id) has not recorded the entries \(end + 1) to \(range.lowerBound)")
            }
            end = max(end, range.upperBound)
        }
    }

    /// Checks the archive after `hosts` have archived everything, and replays it.
    ///
    /// - Parameter hosts: Each with the index of its state database.
    func checkArchive(_ path: String, hosts: [(history: Host, index: UInt64)], scratch: String) throws(Violation) {
        let archive = try read { try ArchivedTimeline(path).open() }
        if let unreadable = archive.unreadable.first { throw Violation("history files", "\(unreadable.error)") }
        for segment in archive.segments { try check(read { try segment.open() }) }
        for base in archive.bases { try check(base.mark.hash, at: base.mark.index, in: base.path) }
        for (host, index) in hosts {
            let isComplete = host.gapEnds.isEmpty && !host.hasLostSegments
            guard archive.restorable.contains(where: { $0.contains(index) && (!isComplete || $0.contains(0)) }) else {
                let windows = archive.restorable.map { "\($0.start.index)-\($0.end.index)" }
                throw Violation("restorable archive", "a member is at index \(index), but the archive restores only \(windows)")
            }
        }
        var replay = HistoryReplay(history: archive)
        replay.startsAtOldest = true
        let report = try read { try replay.run(into: scratch) }
        if let skipped = report.skipped.first { throw Violation("restorable archive", "\(skipped)") }
        try check(report.state.hash, at: report.state.applied.index.value, in: "the replay of the archive")
    }
}
