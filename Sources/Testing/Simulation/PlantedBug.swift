import Codec
import MVCC
import Raft
import Replication
import V2Store

/// A bug in the simulated host that a checker must find. The case names are the values of `--plant`.
package enum PlantedBug: CaseIterable, Sendable {
    /// The apply thread does not report the events of every tenth revision.
    case lostEvents
    /// A catch-up query continues at the last revision that it returned.
    case repeatedHistory
    case reversedHistory
    /// The apply thread reports no v3 events at all, so that watchers get only progress notifications.
    case noEvents
    /// The apply thread reports every tenth v2 change as denied.
    case lostV2Events
    /// The monotonic clocks run at twice their stated speed.
    case fastClock
    /// The apply thread does not report that a lease has ended.
    case lostRevokes
    /// The apply thread reports a TTL in milliseconds instead of seconds.
    case longLeases
    /// The apply thread stops working after three seconds.
    case stalledApply
    /// The flush thread does not pass every tenth buffer to the history.
    case unrecordedFlushes
    /// The operator prunes the archive without regard to its retention.
    case eagerPruning
    /// The threads do not show that they are blocked, and the members exchange no health reports.
    case unnoticedHang
    /// The member that receives a request starts its TTL.
    case ttlFromReceiver
    /// The flush thread does not wait for the log.
    case flushAheadOfLog
    /// The leader answers a learner's request for a read index at once, as if it came from a voter.
    case learnerConfirms
    /// A request for a read index also confirms the reads of other members.
    case requestConfirmsOthers
    /// A reply to a heartbeat also confirms the reads that began after its round.
    case readJoinsEarlierRound
    /// A follower takes each append for an announcement, and so commits what the leader has not synced.
    case commitAheadOfLeader
    /// The leader gives followers its commit index as the read index.
    case readIgnoresEarlyCommits

    /// Returns the outcome that the apply thread reports instead of the true one.
    func distort(_ outcome: AppliedOutcome) -> AppliedOutcome {
        switch (self, outcome) {
        case (.lostEvents, .mvcc(let result, _, let revision)) where revision % 10 == 0:
            .mvcc(result, events: [], revision: revision)
        case (.noEvents, .mvcc(let result, _, let revision)): .mvcc(result, events: [], revision: revision)
        case (.lostV2Events, .event(let event)) where event.index % 10 == 0: .denied
        case (.lostRevokes, .mvcc(.success(.revoked), let events, let revision)):
            .mvcc(.success(.revoked(leases: [])), events: events, revision: revision)
        case (.longLeases, .mvcc(.success(.granted(let lease, let seconds)), let events, let revision)):
            .mvcc(.success(.granted(lease: lease, seconds: seconds * 1000)), events: events, revision: revision)
        default: outcome
        }
    }

    /// Returns the response to a catch-up query that the apply thread reports instead of the true one.
    func distort(history events: [MVCCEvent], next: Int64) -> (events: [MVCCEvent], next: Int64) {
        switch self {
        case .repeatedHistory: (events, events.count > 1 ? events[events.count - 1].state.modified : next)
        case .reversedHistory: (events.reversed(), next)
        case .noEvents: ([], next)
        default: (events, next)
        }
    }

    /// Returns the message that the peer gets instead, or nil if the bug leaves it alone.
    func distort(sent message: Message, by member: SimulatedMember) -> PeerMessage? {
        guard self == .readIgnoresEarlyCommits, case .readIndexReply(let context, let index?) = message.body else {
            return nil
        }
        return message.with(.readIndexReply(context: context, index: min(index, member.machine.core.committed)))
    }

    /// Returns the messages that the replica gets instead, or nil if the bug leaves this one alone.
    func distort(received message: Message, _ payloads: [EntryPayload], by member: SimulatedMember) -> [PeerMessage]? {
        let original = PeerMessage.raft(message, payloads: payloads)
        let confirmation = message.with(.heartbeatReply(round: member.links.lastRound))
        switch (self, message.body) {
        case (.learnerConfirms, .readIndex(let context)):
            let core = member.machine.core
            guard core.role == .leader, core.term(at: core.committed) == core.term, message.term == core.term,
                core.configuration.learners.contains(message.from)
            else { return nil }
            let body = Message.Body.readIndexReply(context: context, index: core.committed)
            let reply = Message(from: member.id, to: message.from, term: core.term, body: body)
            member.links.send(.raft(reply, payloads: []))
            return []
        case (.requestConfirmsOthers, .readIndex): return [confirmation, original]
        case (.readJoinsEarlierRound, .heartbeatReply(let round)) where round != 0: return [confirmation]
        case (.commitAheadOfLeader, .append(_, let entries, _)):
            return entries.last.map { [original, message.with(.announcement(round: 0, durable: $0.position.index))] }
        default: return nil
        }
    }
}

extension Message {
    fileprivate func with(_ body: Body) -> PeerMessage {
        .raft(Message(from: from, to: to, term: term, body: body), payloads: [])
    }
}

extension SimulationSettings {
    /// The settings of a short run in which the bug shows.
    package init(planting bug: PlantedBug) {
        self.init()
        plantedBug = bug
        thinkTime = 1_000...200_000
        // A stall is reported only after 30 s.
        safetyPhase = bug == .stalledApply ? 40_000_000 : 10_000_000
        livenessPhase = 10_000_000
        if bug == .unnoticedHang { lastingFaults = [.hungLog] }
        if bug == .ttlFromReceiver {
            faults = [.pause]
            faultPause = 5_000_000...8_000_000
            thinkTime = 500_000...2_000_000
            safetyPhase = 60_000_000
            livenessPhase = 40_000_000
            ttlWriters = 3
        }
        if bug == .flushAheadOfLog { fsync = 200...300_000 }
        if [.learnerConfirms, .requestConfirmsOthers, .readJoinsEarlierRound].contains(bug) {
            concentrateOnReads()
            keepsLearner = bug == .learnerConfirms
            // These need a replaced leader that still answers reads: it neither steps down nor waits for entries that
            // it has announced.
            core = CoreSettings(heartbeatMilliseconds: 50, electionMilliseconds: 250, checkQuorum: false)
            core.announces = false
            networkDelay = 10_000...20_000
            faults = [.lateLeader]
            faultPause = 3_000_000...4_000_000
        }
        if bug == .commitAheadOfLeader { concentrateOnReads() }
        if bug == .readIgnoresEarlyCommits {
            concentrateOnReads()
            // One follower misses an entry, and the leader misses the other's acknowledgement.
            lossPercent = 20
        }
        if bug == .eagerPruning {
            members = 1
            safetyPhase = 30_000_000
            thinkTime = 100_000...1_500_000
            enableHistory(retention: 4_000_000, archiveInterval: 4_000_000)
            history?.archiveRetention = 16_000_000_000
        }
        guard bug == .unrecordedFlushes else { return }
        members = 1
        safetyPhase = 4_000_000
        enableHistory(retention: 60_000_000, archiveInterval: 60_000_000)
    }

    private mutating func concentrateOnReads() {
        indexReaders = 2
        clients = 1
        requestTimeout = 500_000
        v3Watchers = 0
        v2Watchers = 0
        leaseHolders = 0
        ttlWriters = 0
    }
}
