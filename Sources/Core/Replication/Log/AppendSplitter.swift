import Codec
import Raft

/// Splits an append and its payloads into consecutive appends that each fit the message size limit.
package enum AppendSplitter {
    /// - Parameter payloads: The payloads of the append's first entries, at least one. Entries without a payload are
    ///   omitted.
    package static func split(_ message: Message, _ payloads: [EntryPayload], maxBytes: Int) -> [PeerMessage] {
        guard case .append(let previous, let entries, let commit) = message.body else {
            return [.raft(message, payloads: [])]
        }
        let bytes = payloads.reduce(0) { $0 + $1.size }
        if bytes <= maxBytes, payloads.count == entries.count { return [.raft(message, payloads: payloads)] }
        var chunks: [PeerMessage] = []
        var start = 0
        var before = previous
        while start < payloads.count, start < entries.count {
            var end = start + 1
            var remainingBytes = maxBytes - payloads[start].size
            while end < min(payloads.count, entries.count), payloads[end].size <= remainingBytes {
                remainingBytes -= payloads[end].size
                end += 1
            }
            var chunk = message
            chunk.body = .append(previous: before, entries: Array(entries[start..<end]), commit: commit)
            chunks.append(.raft(chunk, payloads: Array(payloads[start..<end])))
            before = entries[end - 1].position
            start = end
        }
        return chunks
    }
}
