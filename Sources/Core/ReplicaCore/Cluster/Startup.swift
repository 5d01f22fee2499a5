import Codec
import Members

/// Brings this member into service: it catches up, publishes its name and URLs, and then admits clients. On the leader
/// it also keeps the cluster version up to date.
final class Startup: ReplicaComponent {
    let context: ReplicaContext
    /// Whether the applied state is at least as new as any response that this member sent before a restart.
    private(set) var hasCaughtUp = false
    private let membership: Membership
    private let proposals: Proposals
    private let reads: Reads
    /// The time from which the last proposal of a format counts as lost.
    private var nextFormatProposal: MonotonicTime = .min
    /// The way of a sole member's finalizing entry into `tree.db`; nil before and after.
    private var formatProgress: FormatProgress?

    private enum FormatProgress { case proposed, flushing }
    /// The number of a ReadIndex request without a client. When it is released, everything committed before it is
    /// applied.
    private var barrier: UInt64?
    /// Called once, when clients may be served.
    private var onPublished: (() -> Void)?

    init(_ context: ReplicaContext, _ membership: Membership, _ proposals: Proposals, _ reads: Reads) {
        self.context = context
        self.membership = membership
        self.proposals = proposals
        self.reads = reads
    }

    func begin(onPublished: @escaping () -> Void) {
        self.onPublished = onPublished
        guard !raft.isSingleVoter, !hasCaughtUp else { return }
        // Wait for a ReadIndex round, so that clients never see older state than this member showed them before the
        // restart.
        let number = reads.newNumber()
        barrier = number
        raft.step(.readRequested(number))
    }

    func isBarrier(_ number: UInt64) -> Bool { barrier == number }

    /// Records that all previously acknowledged writes are applied on this member.
    func handleCaughtUp() {
        guard !hasCaughtUp else { return }
        hasCaughtUp = true
        barrier = nil
        disk.mayBeBehindItself = false
        files.archive(upTo: raft.applied.index)
        publishSelf()
        publishIfReady()
    }

    // MARK: Publishing this member

    /// Repeats a publish proposal that has timed out, and proposes a new cluster version if one is due.
    func republishIfDue(at now: MonotonicTime) {
        if hasCaughtUp, membership.state.shouldRepublish(at: now) { publishSelf() } else { decideClusterVersion() }
    }

    private func publishSelf() {
        let isSingleVoter = raft.isSingleVoter
        let now = timers.monotonic
        for change in membership.state.selfRegistrationChanges(isSingleVoter: isSingleVoter, at: now) {
            propose(change)
        }
        decideClusterVersion()
    }

    /// On the leader, proposes format 2 and a new cluster version, if they are due. The format comes first, because clients
    /// are admitted after the version.
    func decideClusterVersion() {
        guard hasCaughtUp, !disk.isStopping, raft.isLeading else { return }
        if mayFinalize, timers.monotonic >= nextFormatProposal {
            nextFormatProposal = timers.monotonic + context.requestTimeout
            propose(.format(FormatVersion.second))
            if raft.isSingleVoter, onPublished != nil { formatProgress = .proposed }
        }
        let since = raft.leaderTracker.sinceMonotonic
        let now = timers.monotonic
        let connected = network.connections.keys
        guard let version = membership.state.versionToPropose(leadingSince: since, at: now, connected: connected) else {
            return
        }
        propose(.clusterVersion(version.text))
    }

    private var mayFinalize: Bool {
        membership.state.format < FormatVersion.second && proposals.adminRejection == nil
            && membership.upgradeStatus.finalizesItself
    }

    private func propose(_ change: MembershipChange) {
        proposals.addToBatch(MembershipCodec.encode(change, time: clock.now, request: proposals.newRequest()))
    }

    // MARK: Admitting clients

    /// Starts serving clients once this member has caught up and has published its name and URLs.
    ///
    /// It also waits briefly for a cluster version, so that client writes follow the cluster's own initial entries. A
    /// member that starts on a full disk cannot catch up. It admits clients only to send them to another member.
    func publishIfReady() {
        if formatProgress == .proposed, membership.state.format >= FormatVersion.second {
            formatProgress = .flushing
            stateQueue.flushState()
        }
        guard let onPublished, hasCaughtUp || disk.isStalled && raft.hasOtherLeader,
            membership.state.isPublished, !membership.state.clusterVersion.isEmpty || hasVersionWaitExpired,
            !awaitsInitialComparison, !awaitsFormat
        else { return }
        self.onPublished = nil
        disk.mayBeBehindItself = !hasCaughtUp
        let configuration = context.configuration
        logEvent(.published(name: configuration.name, clientURLs: configuration.clientURLs, cluster: context.cluster))
        work.add(.other(onPublished))
    }

    /// Returns false unless this is the flush that was requested here. A later backup must wait for its own.
    func handleStateFlushed() -> Bool {
        guard formatProgress == .flushing else { return false }
        formatProgress = nil
        publishIfReady()
        return true
    }

    /// A sole member serves only once its views have format 2, unless its disk is full or hangs.
    private var awaitsFormat: Bool {
        let isFlushing: Bool = formatProgress == .flushing && nanosecondsSinceLeaderChange < Self.flushWaitNanoseconds
        return raft.isSingleVoter && (mayFinalize || isFlushing) && proposals.adminRejection == nil
    }

    private var nanosecondsSinceLeaderChange: Int64 { timers.monotonic - raft.leaderTracker.sinceMonotonic }

    private var hasVersionWaitExpired: Bool {
        raft.leaderTracker.current != .none && nanosecondsSinceLeaderChange > Self.versionWaitNanoseconds
    }

    /// With `--experimental-initial-corrupt-check`, clients wait for the first result. Peers that are too old never
    /// report, so the wait is bounded.
    private var awaitsInitialComparison: Bool {
        guard context.configuration.checksStateAtStart, !raft.isSingleVoter, !disk.isQuarantined else { return false }
        return !raft.machine.comparison.wasConfirmed && nanosecondsSinceLeaderChange < Self.comparisonWaitNanoseconds
    }

    private static let versionWaitNanoseconds: Int64 = 250_000_000
    private static let flushWaitNanoseconds: Int64 = 5_000_000_000
    private static let comparisonWaitNanoseconds: Int64 = 5_000_000_000
}
