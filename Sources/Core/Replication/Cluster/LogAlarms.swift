import Codec
import Members
import Raft

/// The alarms that are raised at the end of this member's log, which are those in force when the next entry is applied.
///
/// The leader uses them to replace forbidden requests before they get an index. The check at the client API is not
/// enough: a follower that has not yet applied an alarm forwards a write that was sent after the alarm was
/// acknowledged. A check inside the state machine would give the same responses, but any change to its rules would
/// change the result of replaying a log.
struct LogAlarms: Sendable {
    private var appliedMembers: [Member]
    private var unapplied: [(index: Index, change: MembershipChange)] = []
    private var raised: [Member.Alarm] = []

    /// - Parameter unapplied: the membership entries that follow the applied index.
    init(members: [Member], unapplied: [LogEntry]) {
        appliedMembers = members
        for entry in unapplied { recordAppend(entry.payload, at: entry.index) }
        update()
    }

    /// The entries to log for these proposals.
    func enforce(on payloads: [EntryPayload]) -> [EntryPayload] {
        raised.isEmpty ? payloads : payloads.map { AlarmRejection.entry(for: $0, under: raised) }
    }

    mutating func recordAppend(_ payload: EntryPayload, at index: Index) {
        guard !MembershipCodec.isVoid(payload), let change = MembershipCodec.decode(payload) else { return }
        unapplied.append((index, change))
        update()
    }

    mutating func recordTruncation(from index: Index) {
        unapplied.removeAll { $0.index >= index }
        update()
    }

    /// - Parameter members: nil when they have not changed.
    mutating func recordApplied(upTo index: Index, members: [Member]?) {
        guard members != nil || !unapplied.isEmpty else { return }
        appliedMembers = members ?? appliedMembers
        unapplied.removeAll { $0.index <= index }
        update()
    }

    private mutating func update() {
        var members = appliedMembers
        for (_, change) in unapplied where MembershipRules.rejection(of: change, in: members) == nil {
            members = MembershipRules.applying(change, to: members)
        }
        raised = members.flatMap(\.activeAlarms)
    }
}
