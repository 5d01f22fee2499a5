import MVCC

/// Cache of encoded responses to large Range requests. Repeating a request for unchanged keys then costs only a copy.
struct RangeCache {
    private struct Entry {
        let request: RangeRequest
        let response: any EncodedBytes
    }

    /// Oldest first.
    private var entries: [Entry] = []
    private var bytes = 0

    static let maxBytes = 8 << 20
    static let maxEntries = 32

    func find(_ request: RangeRequest) -> (any EncodedBytes)? {
        entries.isEmpty ? nil : entries.first { $0.request == request }?.response
    }

    /// - Parameter response: Must reflect the latest revision that was passed to `invalidate`.
    mutating func insert(_ response: any EncodedBytes, to request: RangeRequest) {
        guard request.revision == 0, response.readableBytes <= Self.maxBytes else { return }
        removeEntries(where: { $0.request == request })
        entries.append(Entry(request: request, response: response))
        bytes += response.readableBytes
        while bytes > Self.maxBytes || entries.count > Self.maxEntries { bytes -= entries.removeFirst().response.readableBytes }
    }

    /// Removes the responses that `events` make stale. Must be called before any client learns of the events.
    mutating func invalidate(_ events: [MVCCEvent]) {
        if entries.isEmpty { return }
        for event in events { removeEntries(where: { $0.request.range.contains(event.state.key) }) }
    }

    /// Removes all responses. Called when a snapshot replaces the state, and after a large deletion.
    mutating func clear() { (entries, bytes) = ([], 0) }

    private mutating func removeEntries(where isStale: (Entry) -> Bool) {
        entries.removeAll { entry in
            guard isStale(entry) else { return false }
            bytes -= entry.response.readableBytes
            return true
        }
    }
}
