import MVCC

/// Revisions that are too large for one history query.
///
/// A client resumes after the last revision that it has seen, so it must receive a revision whole. The hub reads the pieces one after
/// the other, and the sink holds their encoded events until the last one. One stream is served at a time, without waiting for its
/// client, so all sinks together hold at most `maxHeldBytes`.
extension V3WatchHub {
    /// Handles the response to any history query.
    ///
    /// - Parameter rest: Where to continue if revision `next` is incomplete.
    /// - Returns: The next query for a piece, which the caller must submit.
    mutating func handleHistory(
        _ query: HistoryQuery, _ events: [MVCCEvent], next: Int64, rest: HistoryCursor?, at now: Int64,
        into callbacks: inout [DeferredCallback]
    ) -> HistoryQuery? {
        var following = query
        following.cursor = rest
        guard let cursor = query.cursor else {
            guard rest != nil else {
                handleHistory(query, events, next: next, at: now, into: &callbacks)
                return nil
            }
            guard stream(awaiting: query) != nil else { return nil }
            largeReads.append(following)
            return largeReads.count == 1 ? following : nil
        }
        // Otherwise a snapshot has superseded it.
        guard query.number == largeReads.first?.number else { return nil }
        if let stream = stream(awaiting: query) {
            hold(events, for: stream, into: &callbacks)
            if rest != nil, stream.queried.contains(where: { !$0.isClosed }) { return following }
            for watch in stream.queried {
                // Not if the revision was compacted meanwhile, or the watcher has since refused earlier events.
                let isComplete = next > cursor.revision && watch.next >= query.from
                if isComplete, watch.heldBytes > 0 { watch.lastNotifiedAt = now }
                endHolding(watch, sending: isComplete, into: &callbacks)
            }
            handleHistory(query, [], next: next, at: now, into: &callbacks)
        }
        largeReads.removeFirst()
        return largeReads.first
    }

    private mutating func hold(_ events: [MVCCEvent], for stream: MVCCWatchStream, into callbacks: inout [DeferredCallback]) {
        let shared = events.map { SharedMVCCEvent($0) }
        var total = stream.queried.reduce(0) { $0 + $1.heldBytes }
        var remaining: [V3Watcher] = []
        for watch in stream.queried {
            let matching = watch.isClosed ? [] : shared.filter { watch.wants($0.event) }
            let bytes = matching.reduce(0) { $0 + $1.event.encodedBytes(withPrevious: watch.options.wantsPrevious) }
            if let revision = matching.first?.event.state.modified, total + bytes > maxHeldBytes {
                // If it would fit alone, the watcher stays unsynced and gets its turn after the others.
                let isTooLarge = watch.heldBytes + bytes > maxHeldBytes
                total -= watch.heldBytes
                endHolding(watch, sending: false, into: &callbacks)
                // As after a compaction, the client reads the current state and watches from there.
                if isTooLarge { end(watch, compacted: revision + 1, into: &callbacks) }
                continue
            }
            remaining.append(watch)
            (total, watch.heldBytes) = (total + bytes, watch.heldBytes + bytes)
            guard !matching.isEmpty else { continue }
            callbacks.append(.other { if !stream.isClosed { stream.sink.hold(matching, watch: watch.id) } })
        }
        stream.queried = remaining
    }

    /// Discards what is held. Call it before `resync`, after which the watchers query again.
    mutating func abandonLargeReads(into callbacks: inout [DeferredCallback]) {
        for watch in largeReads.first.flatMap(stream(awaiting:))?.queried ?? [] {
            endHolding(watch, sending: false, into: &callbacks)
        }
        largeReads = []
    }

    func endHolding(_ watch: V3Watcher, sending: Bool, into callbacks: inout [DeferredCallback]) {
        guard watch.heldBytes > 0 else { return }
        watch.heldBytes = 0
        let (stream, revision) = (watch.stream, sending && !watch.isClosed ? revisions.current : nil)
        callbacks.append(.other { if !stream.isClosed { stream.sink.endHolding(watch: watch.id, sendingAt: revision) } })
    }
}

extension MVCCEvent {
    /// The approximate size in a watch response.
    fileprivate func encodedBytes(withPrevious: Bool) -> Int {
        func bytes(_ state: KeyValue) -> Int { 16 + state.key.count + state.value.count }
        return bytes(state) + (withPrevious ? previous.map(bytes) ?? 0 : 0)
    }
}
