import Codec
import Raft

/// Limits the bytes of unacknowledged entries per peer, like `Inflights` in etcd-io/raft. Entries for a peer with a
/// slow disk or network would otherwise pile up locally, in the network or in the peer's memory. The core limits only
/// their number, since it does not know sizes.
struct Inflights: Sendable {
    private struct Peer {
        /// The last index and the payload size of each message in flight.
        var messages = Queue<(end: Index, bytes: Int)>()
        var bytes = 0
        /// The last index of the latest message.
        var lastSent: Index = 0

        mutating func recordSent(upTo end: Index, bytes size: Int) {
            messages.append((end, size))
            bytes += size
            lastSent = end
        }

        mutating func acknowledge(upTo matched: Index) {
            while let first = messages.first, first.end <= matched {
                messages.removeFirst()
                bytes -= first.bytes
            }
        }
    }

    private var peers: [MemberID: Peer] = [:]
    private let maxBytes: Int

    init(maxBytes: Int) { self.maxBytes = maxBytes }

    /// Returns how many of these payloads, from the first, may be sent now. With nothing in flight, a single payload
    /// may exceed the limit.
    func sendableCount(_ payloads: some Collection<EntryPayload>, to member: MemberID) -> Int {
        let inflightBytes = peers[member]?.bytes ?? 0
        var bytes = inflightBytes
        var count = 0
        for payload in payloads {
            bytes += payload.size
            guard bytes <= maxBytes || (inflightBytes == 0 && count == 0) else { break }
            count += 1
        }
        return count
    }

    func hasCapacity(for member: MemberID) -> Bool { (peers[member]?.bytes ?? 0) < maxBytes }

    mutating func recordSent(_ message: PeerMessage) {
        guard case .raft(let raft, let payloads) = message, case .append(_, let entries, _) = raft.body,
            let last = entries.last
        else { return }
        let bytes = payloads.reduce(0) { $0 + $1.size }
        peers[raft.to, default: Peer()].recordSent(upTo: last.position.index, bytes: bytes)
    }

    /// Forgets the messages in flight if the core goes back to an entry that was sent before. A lost probe is neither
    /// acknowledged nor rejected, and its bytes would block the retransmission forever.
    mutating func prepareToSend(from first: Index, to member: MemberID) {
        if let lastSent = peers[member]?.lastSent, first <= lastSent { reset(member) }
    }

    mutating func acknowledge(upTo matched: Index, by member: MemberID) { peers[member]?.acknowledge(upTo: matched) }

    /// Forgets the messages in flight to the member. They may be lost, and are resent if needed.
    mutating func reset(_ member: MemberID) { peers[member] = nil }

    mutating func removeAll() { if !peers.isEmpty { peers = [:] } }
}
