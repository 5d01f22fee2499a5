import Codec
import Raft

/// Tells the archiver how far this member has come, and whether it is still part of a quorum.
final class ArchiverFeed: ReplicaComponent {
    let context: ReplicaContext
    private let proposals: Proposals
    private let reads: Reads
    /// The last applied entry, and since when it is the last; nil before the first tick.
    private var idle: (index: Index, since: MonotonicTime)?
    private var hadLeader: Bool = true
    private var isCatchingUp: Bool = false

    init(_ context: ReplicaContext, _ proposals: Proposals, _ reads: Reads) {
        self.context = context
        self.proposals = proposals
        self.reads = reads
    }

    /// Call regularly, once the member has caught up after its start.
    func tick(at now: MonotonicTime) {
        proposeIfIdle(at: now)
        files.archive(upTo: raft.applied.index)
        let hasLeader: Bool = raft.leaderTracker.current != .none
        if hasLeader != hadLeader { files.setHasLeader(hasLeader) }
        hadLeader = hasLeader
        guard hasLeader, !isCatchingUp, let request = files.catchUpRequest else { return }
        isCatchingUp = true
        reads.waitForReadIndex { [weak self] failure in
            guard let self else { return }
            isCatchingUp = false
            if failure == nil { files.answerCatchUp(request, at: raft.applied.index) }
        }
    }

    /// Otherwise nobody could tell an idle cluster's archive from one that gets no more files.
    private func proposeIfIdle(at now: MonotonicTime) {
        guard let interval = context.configuration.idleEntryNanoseconds else { return }
        guard let idle, idle.index == raft.applied.index else {
            idle = (raft.applied.index, now)
            return
        }
        guard now - idle.since >= interval, raft.isLeading, proposals.adminRejection == nil else { return }
        self.idle?.since = now
        proposals.addToBatch(EntryPayload(kind: .empty, time: clock.now, request: proposals.newRequest()))
    }
}
