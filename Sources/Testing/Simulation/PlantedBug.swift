import Codec
import MVCC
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
}
