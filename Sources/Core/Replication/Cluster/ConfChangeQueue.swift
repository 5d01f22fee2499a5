import Codec
import Raft

/// Membership changes queued at the leader, to be proposed one at a time.
///
/// Raft puts a change into effect when it is appended, but its validity depends on the membership at the time it is
/// applied. The leader therefore validates a change only after applying every membership entry in its log, when the
/// membership is the one that the change will see. An invalid change is logged as void, so that the client gets its
/// response when the entry is applied.
///
/// A change that does not fit into the queue is logged as void at once. Void entries change nothing, so the queue does
/// not wait for them; a stream of them would otherwise block it.
struct ConfChangeQueue: Sendable {
    struct Waiting: Sendable {
        var payload: EntryPayload
        /// The change was proposed by a client of this member.
        var isLocal: Bool
    }

    private(set) var waiting = Queue<Waiting>()
    /// The log contains no membership entry after this index, except void ones.
    private var lastInLog: Index
    private let maxWaiting: Int

    init(lastInLog: Index, maxWaiting: Int) {
        self.lastInLog = lastInLog
        self.maxWaiting = maxWaiting
    }

    mutating func recordAppend(_ index: Index) { lastInLog = max(lastInLog, index) }
    mutating func recordTruncation(from index: Index) { if lastInLog >= index { lastInLog = index.previous } }
    mutating func recordSnapshot(_ index: Index) { lastInLog = index }

    var freeSlots: Int { max(0, maxWaiting - waiting.count) }

    mutating func add(_ payload: EntryPayload, isLocal: Bool) {
        waiting.append(Waiting(payload: payload, isLocal: isLocal))
    }

    /// Returns the next change once every membership entry in the log is applied.
    func next(applied: Index) -> Waiting? { applied >= lastInLog ? waiting.first : nil }

    mutating func removeFirst() { waiting.removeFirst() }

    /// Empties the queue and returns the changes proposed by local clients.
    mutating func removeAll() -> [EntryPayload] {
        guard !waiting.isEmpty else { return [] }
        defer { waiting.removeAll() }
        return waiting.all.filter(\.isLocal).map(\.payload)
    }
}
