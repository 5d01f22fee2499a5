import Codec
import Members
import Raft

/// The part of the quota that the entries in this member's log leave, with which the leader rejects writes before they
/// get an index.
///
/// The check at the client API is not enough: all members admit writes at once, and each sees only the applied state.
struct LogQuota: Sendable {
    /// The bytes by which the applied state may grow.
    var roomBytes = Int.max
    private var unapplied = Queue<(index: Index, bytes: Int)>()
    private var unappliedBytes = 0

    /// Replaces each write that does not fit with its rejection.
    ///
    /// - Returns: The size of the largest such write, if any.
    func enforce(on payloads: inout [EntryPayload]) -> Int? {
        var room = roomBytes - unappliedBytes
        var largest: Int?
        for slot in payloads.indices {
            let size = payloads[slot].size
            let kind = payloads[slot].kind
            if size > room { payloads[slot] = AlarmRejection.entry(for: payloads[slot], under: [.noSpace]) }
            if payloads[slot].kind == kind { room -= size } else { largest = max(largest ?? 0, size) }
        }
        return largest
    }

    mutating func recordAppend(_ payload: EntryPayload, at index: Index) {
        unapplied.append((index, payload.size))
        unappliedBytes += payload.size
    }

    mutating func recordTruncation(from index: Index) {
        while let last = unapplied.all.last, last.index >= index {
            unappliedBytes -= last.bytes
            unapplied.removeLast(1)
        }
    }

    mutating func recordApplied(upTo index: Index) {
        while let first = unapplied.first, first.index <= index {
            unappliedBytes -= first.bytes
            unapplied.removeFirst()
        }
    }
}
