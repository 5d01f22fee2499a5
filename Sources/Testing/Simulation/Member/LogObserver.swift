import Codec
import Raft
import RaftLog

/// Follows what one process has in its log, and checks it against what the process applies and flushes.
final class LogObserver {
    private let loop: SimulatedLoop
    /// The term of each entry on disk after `terms.start`.
    private var terms: (start: Index, list: [Term])
    /// The entries that are written and not yet dispatched.
    private var recent: [Index: LogEntry] = [:]
    /// The entries that are dispatched and not yet written.
    private var ahead: [Index: LogEntry] = [:]

    private var world: World { loop.world }
    private var last: Index { Index(terms.start.value + UInt64(terms.list.count)) }

    init(_ loop: SimulatedLoop, _ runs: TermRuns) {
        self.loop = loop
        let indexes = runs.compacted.index.value..<runs.last.index.value
        terms = (runs.compacted.index, indexes.map { runs.term(at: Index($0 + 1)) ?? 0 })
    }

    func recordWrite(_ change: LogChange, after compactedTerm: Term) {
        if let first = change.truncateFrom {
            while !terms.list.isEmpty, last >= first {
                recent[last] = nil
                terms.list.removeLast()
            }
        }
        if change.entries.count > 1 { world.count("writes of several entries") }
        for entry in change.entries {
            world.checks.wrote(entry, after: terms.list.last ?? compactedTerm, by: loop.id)
            terms.list.append(entry.term)
            loop.host.synced[entry.term] = max(entry.index, loop.host.synced[entry.term] ?? 0)
            if ahead[entry.index] == entry { ahead[entry.index] = nil } else { recent[entry.index] = entry }
        }
    }

    func recordCompaction(upTo start: Index) {
        terms.list.removeFirst(Int(start.value - terms.start.value))
        terms.start = start
        world.count("log compactions")
    }

    func recordInstall(at index: Index) {
        recent = [:]
        ahead = [:]
        terms = (index, [])
    }

    // MARK: Checks

    /// Whether that entry is in this member's log on disk, or has been compacted away.
    func holds(_ position: LogPosition) -> Bool {
        guard position.index > terms.start else {
            return world.checks.term(at: position.index) ?? position.term == position.term
        }
        return position.index <= last && terms.list[Int(position.index.value - terms.start.value) - 1] == position.term
    }

    /// Checks that the log has all the entries up to `index`, as they were applied.
    func checkFlush(upTo index: Index) {
        guard let missing = ahead.keys.min(), missing <= index else { return }
        world.checks.report(
            "flushed <= durable", "\(loop.id) flushes up to \(index), but its log lacks entry \(missing)")
    }

    /// Checks that the entries which the replica passes to the apply thread, usually from memory, are the ones on disk.
    func checkDispatch(_ entries: [LogEntry]) {
        for entry in entries {
            guard holds(entry.position) else {
                world.count("entries applied ahead of the log")
                ahead[entry.index] = entry
                continue
            }
            if let written = recent.removeValue(forKey: entry.index), written != entry {
                world.checks.report("dispatch", "entry \(entry.index) of \(loop.id) differs between memory and disk")
            }
        }
    }
}
