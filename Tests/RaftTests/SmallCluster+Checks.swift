import Raft

/// Checks of the safety properties in thesis figure 3.2.
extension SmallCluster {
    /// Election Safety and Leader Completeness: each term has at most one leader, which has every entry committed in
    /// earlier terms. A leader of an older term may still be elected, but commits nothing.
    func checkLeader(_ id: MemberID, _ term: Term) {
        if let other = leaders[term], other != id { recordViolation("\(id) and \(other) both lead in term \(term)") }
        leaders[term] = id
        guard checksSafety, let core = self[id].core else { return }
        for (entry, committed) in zip(history, committedIn)
        where committed < term && entry.position.index > core.log.compacted.index && !core.log.contains(entry.position)
        {
            return recordViolation("\(id) leads in \(term) without the committed entry \(entry.position.index)")
        }
    }

    /// State Machine Safety: all members apply the same entry at an index.
    func checkCommitted(upTo index: Index, _ slot: Int) {
        guard checksSafety else { return }
        let member = members[slot]
        var next = member.applied.next
        while next <= index {
            guard let entry = member.disk.entry(next) else {
                if next > member.disk.compacted.index {
                    recordViolation("\(member.id) commits \(next), which is not on its disk")
                }
                next = next.next
                continue
            }
            let offset = Int(next.value) - 1
            if offset < history.count {
                if history[offset] != entry {
                    recordViolation("\(member.id) applies \(entry), others \(history[offset])")
                }
            } else if offset == history.count {
                history.append(entry)
                committedIn.append(member.core?.term ?? entry.position.term)
            } else {
                recordViolation("\(member.id) commits \(next) though \(history.count) was the last")
            }
            next = next.next
        }
    }

    /// Log Matching: if two logs contain an entry with the same index and term, they are identical up to it.
    func checkLogs() {
        for (slot, left) in members.enumerated() {
            for right in members[(slot + 1)...] {
                let start = max(left.disk.compacted.index, right.disk.compacted.index)
                var index = min(left.disk.last.index, right.disk.last.index)
                var mustBeEqual = false
                while index > start {
                    if let mine = left.disk.entry(index), let theirs = right.disk.entry(index) {
                        if mine.position == theirs.position { mustBeEqual = true }
                        if mustBeEqual, mine != theirs {
                            return recordViolation("logs of \(left.id), \(right.id) differ at \(index)")
                        }
                    }
                    index = index.previous
                }
            }
            guard let core = left.core, left.writes.isEmpty, left.written.isEmpty else { continue }
            if left.disk.termRuns != core.log {
                recordViolation("\(left.id)'s disk has \(left.disk.termRuns), its core \(core.log)")
            }
        }
    }

    /// Ends all faults and restarts the members that should be running.
    func heal() {
        faults = Faults()
        blockedLinks.removeAll()
        for member in members {
            members[slot(member.id)].pausedUntil = 0
            members[slot(member.id)].isFull = false
            start(member.id)
        }
    }

    /// Proposes until something is committed, and waits until every member of the configuration has it.
    func checkLiveness(within milliseconds: UInt64) {
        let end = now + milliseconds
        let before = history.count
        while now < end {
            if let leader { deliver(.proposed([nil]), to: leader) }
            run(milliseconds: 250)
            guard let leader, let core = self[leader].core, history.count > before, openReads.isEmpty else { continue }
            let configuration = core.configuration
            let running = (configuration.voters + configuration.learners).map { self[$0] }.filter { !$0.isStopped }
            if running.allSatisfy({ Int($0.applied.value) >= history.count - 1 }) { return }
        }
        let state = members.map { member in
            let core = member.core
            return
                "\(member.id): \(core.map { "\($0.role) \($0.term) \($0.durablyCommitted)/\($0.last.index)" } ?? "down")"
        }
        recordViolation("no progress: \(history.count) committed, \(before) before; \(openReads.count) reads; \(state)")
    }
}
