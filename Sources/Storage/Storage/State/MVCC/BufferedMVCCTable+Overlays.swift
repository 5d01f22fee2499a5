import MVCC

/// Extracts what a `DetachedRead` needs from memory, without reading the file.
extension BufferedMVCCTable {
    /// The overlay of a range. It ends early after `liveKeys` keys that exist, or when the budget is used up.
    ///
    /// - Parameter budget: The number of buffered keys that may still be examined.
    func overlay(of range: KeyRange, at revision: Int64, liveKeys: Int, budget: inout Int) -> Overlay {
        var overlay = Overlay(range: range, revision: revision, storedRevision: storedRevision)
        guard revision > overlay.storedRevision else { return overlay }
        for tombstone in tombstones where tombstone.deletion.revision <= revision {
            overlay.deletions.append(Overlay.Deletion(target: tombstone.target, revision: tombstone.deletion.revision))
        }
        guard range.end != .single else {
            if let entry = bufferedState(of: KeyBytes(range.start), at: revision) { overlay.entries = [entry] }
            return overlay
        }
        var (keys, liveKeys) = (BufferedKeys(touchedKeys(), in: range), liveKeys)
        while let key = keys.next() {
            guard liveKeys > 0, budget > 0 else {
                overlay.range.end = .before(key.bytes)
                break
            }
            budget -= 1
            guard let entry = bufferedState(of: key, at: revision) else { continue }
            if entry.state != nil { liveKeys -= 1 }
            overlay.entries.append(entry)
        }
        return overlay
    }

    /// Nil if the key has no buffered change up to `revision`.
    private func bufferedState(of key: KeyBytes, at revision: Int64) -> Overlay.Entry? {
        var (number, later) = (findCached(key)?.change ?? MVCCChange.unknown, Int64.max)
        while true {
            // A tombstone interrupts the chain, and remembers where it continues.
            if number == MVCCChange.unknown {
                number = tombstones.last { $0.first < later && $0.bufferedKeys[key] != nil }?.bufferedKeys[key] ?? number
            }
            guard let change = bufferedChange(number) else { return nil }
            if change.revision <= revision {
                let isHidden = tombstones.contains {
                    number < $0.first && $0.deletion.revision <= revision && $0.target.covers(key.bytes, lease: change.lease)
                }
                return Overlay.Entry(key: key, state: change.version == 0 || isHidden ? nil : change.state)
            }
            (number, later) = (change.previous, number)
        }
    }

    func countPlan(of range: KeyRange, at revision: Int64) -> CountPlan {
        var plan = CountPlan(range: range, revision: revision)
        if let count = pageCounts.take(range, at: revision) {
            plan.known = count
        } else if revision >= latestRevision {
            (plan.known, plan.parts) = countIndex.count(range)
        } else {
            plan.parts = [CountPlan.Part(range: range, isIndexed: false)]
        }
        return plan
    }
}

/// The keys of a range that either write buffer has changed, in order.
struct BufferedKeys: IteratorProtocol {
    private let touched: (frozen: SortedKeys, current: SortedKeys)
    private let range: KeyRange
    private var positions: (frozen: SortedKeys.Position, current: SortedKeys.Position)

    init(_ touched: (frozen: SortedKeys, current: SortedKeys), in range: KeyRange) {
        (self.touched, self.range) = (touched, range)
        let start = KeyBytes(range.start)
        positions = (touched.frozen.start(at: start), touched.current.start(at: start))
    }

    mutating func next() -> KeyBytes? {
        let (one, other) = (
            touched.frozen.element(at: positions.frozen)?.key, touched.current.element(at: positions.current)?.key
        )
        guard let next = one.map({ min($0, other ?? $0) }) ?? other, range.contains(next.bytes) else { return nil }
        if one == next { touched.frozen.advance(&positions.frozen) }
        if other == next { touched.current.advance(&positions.current) }
        return next
    }
}
