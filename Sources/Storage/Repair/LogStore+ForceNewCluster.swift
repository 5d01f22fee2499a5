import Codec
import Members
import Raft
import RaftLog
import StateStore
import StateTransfer
import StorageFiles

/// `--force-new-cluster`: continues as a single-member cluster after the majority is permanently lost, as in etcd.
///
/// Nothing is rewritten. Entries that remove the other members are appended in a new term. They and all earlier entries
/// count as committed, because this member is the only voter left. Keys, ids and history are preserved.
extension LogStore {
    /// Removes all other members in one atomic, durable transaction.
    ///
    /// - Parameters:
    ///   - members: The membership at `applied`, including removed members.
    ///   - peerURLs: This member's URLs, used if the log does not contain the member yet.
    /// - Returns: Whether a member was removed or this one was made a voter.
    package func removeOtherMembers(members: [Member], applied: Index, peerURLs: [String]) throws(StorageError) -> Bool
    {
        let members = try membersAtEnd(from: members, applied: applied)
        let localMember = members.first { $0.id == identity.member }
        guard localMember?.isRemoved != true else {
            throw .rejected(
                "member \(identity.member) was removed from its cluster, and its id cannot be reused; copy its keys to a directory with "
                    + "new ids: etclitectl backup --data-dir <this one> --backup-dir <new>")
        }
        var changes: [MembershipChange] = []
        if localMember?.isLearner ?? true {
            var voter = localMember ?? Member(id: identity.member, peerURLs: peerURLs)
            voter.isLearner = false
            changes.append(.add(voter))
        }
        changes += members.filter { $0.id != identity.member && !$0.isRemoved }.map { .remove($0.id) }
        let isChanged = !changes.isEmpty
        // The directory may be an old copy, so a sole member needs an entry that starts a new timeline too.
        if !isChanged { changes = [.update(identity.member, peerURLs: localMember?.peerURLs ?? peerURLs)] }
        let term = Term(max(hardState.term, tail.position.term).value + 1)
        var next = tail.position.index
        let entries = changes.map { change in
            next = next.next
            return Timeline.fork(change, index: next, term: term)
        }
        assert(!entries.isEmpty, "force: an entry starts the new timeline")
        Failpoint.hit("force.begin")
        try write(HardState(term: term, vote: identity.member, commit: next), entries)
        assert(tail.position.index <= committed, "force: the whole log is committed")
        Failpoint.hit("force.logged")
        return isChanged
    }

    /// The membership after applying the whole log.
    private func membersAtEnd(from members: [Member], applied: Index) throws(StorageError) -> [Member] {
        var members = members
        let contents = try LogContents(connection)
        try contents.visit(from: contents.link(at: max(applied, compactionPoint.position.index))) {
            (entry: LogEntry, _: UInt32) in
            if entry.payload.kind == EntryKind.membership.rawValue, !MembershipCodec.isVoid(entry.payload),
                let change = MembershipCodec.decode(entry.payload),
                MembershipRules.rejection(of: change, in: members) == nil
            {
                members = MembershipRules.applying(change, to: members)
            }
            return true
        }
        return members
    }

    /// Applies the entries that are known to be committed, before the member contacts any peer or client.
    package func applyCommitted(to stateMachine: StateMachine, in writer: StateWriter) throws(StorageError) {
        try LogReplay.run(LogContents(connection), stateMachine, into: writer, upTo: hardState.commit)
        Failpoint.hit("force.applied")
    }
}
