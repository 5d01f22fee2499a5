import Raft

/// Transfers the leadership at a client's request or before a shutdown, and waits for the new leader.
package final class LeadershipTransfer: ReplicaComponent {
    private struct Waiter {
        let number: UInt64
        /// Nil for a shutdown, which accepts any other member.
        let target: MemberID?
        let timer: any Cancellable
        let completion: (LeadershipResult) -> Void
    }

    let context: ReplicaContext
    private let membership: Membership
    private var waiters: [Waiter] = []
    private var lastNumber: UInt64 = 0

    init(_ context: ReplicaContext, _ membership: Membership) {
        self.context = context
        self.membership = membership
    }

    /// Completes when `target` has become the leader.
    package func move(to target: UInt64, completion: @escaping (LeadershipResult) -> Void) {
        guard raft.isLeading else { return completion(.notLeader) }
        guard raft.configuration.voters.contains(MemberID(target)) else { return completion(.badTarget) }
        guard target != context.id.value else { return completion(.done) }
        guard !disk.isStopping else { return completion(.unavailable(.stopped)) }
        transfer(to: MemberID(target), timeout: context.requestTimeout, completion)
    }

    /// Prepares a shutdown. Completes when another member leads or an election timeout has passed, and at once if there
    /// is no leadership to transfer.
    package func handOver(completion: @escaping () -> Void) {
        // If the cluster has moved on without this member, there is no leadership to transfer.
        let isInCluster = !membership.state.isRemoved || membership.state.isLocalRemovalApplied
        guard disk.stage == .running, raft.isLeading, !raft.isSingleVoter, isInCluster else { return completion() }
        disk.enter(.transferringLeadership)
        // The shutdown closes the connections, so the messages of the update in which the leader changes must leave
        // first.
        transfer(to: nil, timeout: raft.electionTimeout) { [timers] _ in timers.execute(completion) }
    }

    private func transfer(to target: MemberID?, timeout: Int64, _ completion: @escaping (LeadershipResult) -> Void) {
        lastNumber += 1
        let number = lastNumber
        let timer = timers.schedule(after: timeout) { [self] in
            work.perform { complete(.unavailable(.timedOut)) { $0.number == number } }
        }
        waiters.append(Waiter(number: number, target: target, timer: timer, completion: completion))
        work.perform { raft.step(.transferLeadership(target)) }
    }

    func handleLeaderChange() {
        guard raft.hasOtherLeader else { return }
        let leader = raft.leader
        complete(.done) { $0.target == nil || $0.target == leader }
    }

    func stop() { complete(.unavailable(.stopped)) { $0.target != nil } }

    private func complete(_ result: LeadershipResult, where isDue: (Waiter) -> Bool) {
        let due = waiters.filter(isDue)
        waiters = waiters.filter { !isDue($0) }
        for waiter in due {
            waiter.timer.cancel()
            work.add(.other { waiter.completion(result) })
        }
    }
}
