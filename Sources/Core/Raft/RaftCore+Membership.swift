/// Single-server membership changes (thesis §4.1, §4.2). A change takes effect when it is appended to the log, and is
/// reverted if it is truncated.
extension RaftCore {
    /// Allows one change at a time, so that the quorums of any two active configurations overlap, and none before an
    /// entry of the current term is committed. Without the second rule, two successive leaders could each start a
    /// change from the same committed configuration, and the resulting quorums might not overlap (Ongaro, raft-dev,
    /// July 2015).
    func mayChange(by change: ConfigurationChange) -> Bool {
        committed >= firstIndexOfTerm && configurations.count == 1 && !configuration.applying(change).voters.isEmpty
    }

    mutating func applyChange(_ change: ConfigurationChange, at index: Index) {
        changes.append((index, change))
        configurations.append((index, configuration.applying(change)))
    }

    /// Reverts the configuration changes that a truncation has removed.
    mutating func dropChanges(from index: Index, into output: inout CoreOutput) {
        while let change = changes.last, change.index >= index { changes.removeLast() }
        let count = configurations.count
        while configurations.count > 1, configurations[configurations.count - 1].index >= index {
            configurations.removeLast()
        }
        guard configurations.count < count else { return }
        output.logEvents.append(
            .configurationChanged(configuration, at: configurations[configurations.count - 1].index))
    }

    /// Discards configurations that a committed one has replaced, since they can never be restored.
    mutating func forgetOldConfigurations() {
        var old = 0
        while old + 1 < configurations.count, configurations[old + 1].index <= committed { old += 1 }
        if old > 0 { configurations.removeFirst(old) }
    }

    /// Commits the addition of a second voter once it is durable on the first, even if the first no longer leads. No
    /// leader can be elected without its vote, and any candidate that gets its vote has the addition. Without this
    /// rule, a crash or a disk slower than the election timeout would leave a one-member cluster leaderless until the
    /// second member joins, and the operator starts that member only after the addition is acknowledged.
    mutating func commitSecondVoter() {
        guard configurations.count == 2, configurations[0].configuration.voters == [id],
            configurations[1].index <= durable
        else {
            return
        }
        advanceCommit(to: configurations[1].index)
    }

    /// - Precondition: all entries up to `index` are applied.
    mutating func compactLog(to index: Index) {
        handleApplied(index)
        precondition(min(committed, durable) >= index, "raft: cannot compact entries that are not applied")
        log.compact(to: index)
        var old = 0
        while old < changes.count, changes[old].index <= log.compacted.index { old += 1 }
        if old > 0 { changes.removeFirst(old) }
    }

    /// Updates `peers` to match the configuration. A removed peer stays until it has learned of its removal or a
    /// deadline passes, so that it can report why it stops and does not request votes.
    mutating func syncPeers() {
        let configuration = configuration
        for slot in peers.indices {
            let isMember = configuration.contains(peers[slot].id)
            peers[slot].isVoter = configuration.voters.contains(peers[slot].id)
            if isMember {
                peers[slot].removal = nil
            } else if peers[slot].removal == nil {
                let deadline = now + 2 * settings.electionMilliseconds
                peers[slot].removal = (configurations[configurations.count - 1].index, deadline)
            }
        }
        addPeers(configuration.voters, areVoters: true)
        addPeers(configuration.learners, areVoters: false)
        peers.sort { $0.id < $1.id }
    }

    private mutating func addPeers(_ members: [MemberID], areVoters: Bool) {
        for member in members where member != id && slot(ofPeer: member) == nil {
            peers.append(
                PeerProgress(
                    id: member, isVoter: areVoters, next: log.last.index.next, window: settings.maxInflightEntries,
                    now: now))
        }
    }

    mutating func dropRemovedPeers() {
        peers.removeAll { peer in
            guard let removal = peer.removal, committed >= removal.index else { return false }
            return peer.sentCommit >= removal.index || now >= removal.deadline
        }
    }
}
