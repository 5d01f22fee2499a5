import Codec
import Primitives
import Raft

/// Sends snapshots to members that need entries which the log no longer holds, and receives them. `StateCopies`
/// prepares them.
///
/// Outgoing: `ReplicaMachine` requests a snapshot, a copy is made and sent, and the outcome is reported to the machine
/// once. The report of a rejection is delayed until the backoff ends, because the machine retries immediately.
///
/// Incoming: a snapshot is received, verified and offered to the machine, which has it installed or dropped.
package final class Snapshots: ReplicaComponent {
    let context: ReplicaContext
    private let pipeline: CommitPipeline
    /// Each attempt transfers the whole state database, and a member that is too old for its schema rejects all of them
    /// until it is upgraded. The first retry is immediate, because the member may only have caught up or be receiving
    /// another snapshot.
    private static let initialBackoff = Backoff(from: .seconds(1), to: .seconds(60), retriesAtOnce: true)
    /// For the members that have rejected a snapshot.
    private var backoffs: [MemberID: Backoff] = [:]
    /// The failures that are not yet reported to the machine, each with its due time.
    private var delayedReports: [MemberID: (position: LogPosition, until: MonotonicTime)] = [:]
    /// Verified snapshots in arrival order. `PeerLinks` admits one at a time, and the machine decides on each
    /// immediately.
    private var offers: [SnapshotCopy] = []
    weak var quarantine: Quarantine?

    /// Starts the reason for rejecting a snapshot that fails its verification. The sender acts on it.
    private static let corruptionPrefix = "corrupt snapshot: "
    private static let minorityRejection = "the receiver keeps a state that differs from the majority's; see its log"

    init(_ context: ReplicaContext, _ copies: StateCopies, _ pipeline: CommitPipeline) {
        self.context = context
        self.pipeline = pipeline
        copies.snapshots = self
    }

    // MARK: Sending

    func handleCopy(_ result: Result<OutgoingSnapshot, CopyFailure>, for member: MemberID) {
        switch result {
        case .success(let snapshot): send(snapshot, to: member)
        case .failure(let failure):
            guard !disk.isStopping else { return }
            logEvent(.snapshotFailed("for \(member): \(failure.reason)"))
            delayReport(of: .origin, for: member, seconds: failure.isDiskFull ? 10 : 1)
        }
    }

    private func send(_ snapshot: OutgoingSnapshot, to member: MemberID) {
        guard !disk.isStopping else { return snapshot.source.close() }
        guard !disk.isQuarantined else { return finishSending(snapshot, to: member, .rejected("CORRUPT alarm")) }
        let start = timers.monotonic
        metrics.snapshots[member, default: .init()].sending += 1
        network.sendSnapshot(snapshot, to: member, term: raft.term) { [self] outcome in
            work.performOrDefer { [self] in
                metrics.recordSnapshotSent(
                    to: member, nanoseconds: UInt64(max(0, timers.monotonic - start)), succeeded: outcome.succeeded)
                finishSending(snapshot, to: member, outcome)
            }
        }
    }

    private func finishSending(_ snapshot: OutgoingSnapshot, to member: MemberID, _ outcome: SnapshotOutcome) {
        snapshot.source.close()
        if case .rejected(let reason) = outcome, reason.hasPrefix(Self.corruptionPrefix) {
            quarantine?.suspect(because: "member \(member) has rejected its snapshot as corrupt")
        }
        guard !disk.isStopping else { return }
        switch outcome {
        case .delivered: backoffs[member] = nil
        case .failed: break
        case .rejected:
            let seconds = backoffs[member, default: Self.initialBackoff].recordFailure().components.seconds
            if seconds > 0 { return delayReport(of: snapshot.position, for: member, seconds: seconds) }
        }
        raft.step(.snapshotSent(member, snapshot.position, succeeded: outcome.succeeded))
    }

    private func delayReport(of position: LogPosition, for member: MemberID, seconds: Int64) {
        delayedReports[member] = (position, timers.monotonic + seconds * 1_000_000_000)
    }

    /// Reports the failures whose backoff has ended to the machine, which then tries again.
    func reportDueFailures(at now: MonotonicTime) {
        for (member, report) in delayedReports.sorted(by: { $0.key < $1.key }) where report.until <= now {
            delayedReports[member] = nil
            raft.step(.snapshotSent(member, report.position, succeeded: false))
        }
    }

    /// Called when the reason for which the member rejected a snapshot may have passed.
    func endBackoff(for member: MemberID) {
        backoffs[member] = nil
        if delayedReports.removeValue(forKey: member) != nil {
            raft.step(.snapshotSent(member, .origin, succeeded: false))
        }
    }

    // MARK: Receiving

    /// Admits an incoming snapshot, or returns the reason to reject it.
    package func admit(_ position: LogPosition, bytes: UInt64, from member: MemberID) -> String? {
        if disk.isStopping { return "stopped" }
        if raft.machine.comparison.isInMinority { return Self.minorityRejection }
        if disk.isStalled { return "no space left on the device, or its files cannot be written" }
        if position.index <= raft.committed { return "entry \(position.index) is already committed on the receiver" }
        files.makeRoom(forSnapshot: bytes)
        if let limit = files.maxSnapshotBytes, bytes > limit {
            // The snapshot would replace the log anyway, and may fit without it when the leader tries again.
            work.performOrDefer { [self] in raft.step(.logExpired(min(raft.applied.index, raft.durablyCommitted))) }
            logEvent(
                .snapshotFailed(
                    "from \(member): it needs \(bytes >> 20) MiB, but the data directory's disk has \(limit >> 20) MiB available; "
                        + "free some space, and the leader will send it again within a minute"))
            return "the receiver has no space left on the device for \(bytes >> 20) MiB; free some there"
        }
        metrics.recordSnapshotReceiveStart(from: member, at: timers.monotonic)
        return nil
    }

    /// Records that the transfer of an admitted snapshot has failed.
    package func handleFailedTransfer(from member: MemberID) {
        metrics.recordSnapshotReceived(from: member, at: timers.monotonic, succeeded: false)
    }

    /// Verifies a received file and offers it to the machine.
    ///
    /// - Parameters:
    ///   - announced: The file, as its sender has described it.
    ///   - reply: Gets nil, or the reason for rejecting the snapshot.
    package func receive(
        _ announced: SnapshotCopy, from member: MemberID, term: Term, reply: @escaping (String?) -> Void
    ) {
        files.verifySnapshot(announced.path) { [self] verified in
            work.perform {
                let rejection = offer(verified, announced, from: member, term: term)
                metrics.recordSnapshotReceived(from: member, at: timers.monotonic, succeeded: rejection == nil)
                if rejection != nil, !disk.isStopping { files.remove(announced.path) }
                work.add(.other { reply(rejection) })
            }
        }
    }

    /// Returns the reason for rejecting the snapshot, if any.
    private func offer(
        _ verified: Result<SnapshotCopy, CopyFailure>, _ announced: SnapshotCopy, from member: MemberID, term: Term
    ) -> String? {
        if disk.isStopping { return "stopped" }
        if raft.machine.comparison.isInMinority { return Self.minorityRejection }
        switch verified {
        case .success(let snapshot)
        where snapshot.position == announced.position && snapshot.stateHash == announced.stateHash:
            offers.append(snapshot)
            raft.step(.snapshotReceived(from: member, term: term, snapshot.position, snapshot.configuration))
            return nil
        case .success: return "the snapshot does not match its header"
        case .failure(let failure):
            logEvent(.snapshotFailed("from \(member): \(failure.reason)"))
            return (failure.isCorruption ? Self.corruptionPrefix : "") + failure.reason
        }
    }

    func drop(_ position: LogPosition) {
        guard let slot = offers.lastIndex(where: { $0.position == position }) else { return }
        files.remove(offers.remove(at: slot).path)
    }

    func install(_ position: LogPosition) {
        guard let slot = offers.firstIndex(where: { $0.position == position }) else {
            context.host.fail("cannot install the snapshot at index \(position.index): it was not received")
        }
        metrics.counters.isInstalling = true
        logEvent(.snapshotInstalling(position.index))
        pipeline.install(offers.remove(at: slot))
    }

    /// Reports the installation to the machine, which may release reads. The read caches must already be cleared.
    func handleInstalled(_ state: AppliedState) {
        metrics.counters.isInstalling = false
        logEvent(.snapshotInstalled(state.position.index))
        raft.step(.snapshotInstalled(state.position, members: state.members))
    }
}
