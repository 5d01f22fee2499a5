import MVCC

/// Prepares the reads that other threads run on their own connections. Only `index` reads the file.
extension StateMachine {
    /// Whether `read` needs nothing from the file, because the operation reads only single keys that are in memory.
    package func isInMemory(_ operation: Operation) -> Bool {
        var isInMemory = true
        operation.visitRanges { range, request in
            guard isInMemory else { return }
            let isLatest = (request?.revision ?? 0) <= 0 || request?.revision == revisions.current
            isInMemory = isLatest && range.end == .single && mvccTable.isInMemory(KeyBytes(range.start))
        }
        return isInMemory
    }

    /// - Parameter indexed: The ranges that were already indexed for this read, so that it does not ask for that again.
    package func detach(_ operation: Operation, limits: ReadLimits = ReadLimits(), indexed: [KeyRange] = []) -> DetachedRead {
        let (table, revisions) = (mvccTable, revisions)
        var read = DetachedRead(operation: operation, revisions: revisions, skippedRevisions: skippedRevisions, limits: limits)
        var bufferedKeys = limits.bufferedKeys
        func cover(_ range: KeyRange, at revision: Int64, liveKeys: Int = .max) {
            let isCovered = read.overlays.last.map { $0.revision == revision && $0.range == range } ?? false
            guard !isCovered, read.overlays.count < limits.overlays else { return }
            read.overlays.append(table.overlay(of: range, at: revision, liveKeys: liveKeys, budget: &bufferedKeys))
        }
        operation.visitRanges { range, request in
            guard !range.isEmpty, read.overlays.count + read.counts.count < limits.overlays else { return }
            guard let request else { return cover(range, at: revisions.current) }
            let revision = request.revision > 0 ? request.revision : revisions.current
            // The store rejects any other revision.
            guard revision <= revisions.current, revision >= revisions.compacted || request.isInProgress else { return }
            guard range.end != .single, request.isCountOnly || request.isPlainListing else { return cover(range, at: revision) }
            if !request.isCountOnly {
                // One more key tells whether there are more.
                cover(range, at: revision, liveKeys: request.limit > 0 ? Int(min(request.limit, Int64(Int32.max))) + 1 : .max)
            }
            var plan = table.countPlan(of: range, at: revision)
            plan.mayIndex = revision == revisions.current && !indexed.contains(range)
            read.counts.append(plan)
            guard request.isCountOnly || !request.isContinuation else { return }
            for part in plan.parts { cover(part.range, at: revision) }
        }
        return read
    }

    package func detach<Interruption>(
        _ query: PagedSnapshot<Interruption>.Query, at revision: Int64, limits: ReadLimits = ReadLimits()
    ) -> DetachedChunk<Interruption> {
        let overlay: Overlay
        switch query {
        case .states(let range, let limit, _):
            var unlimited = Int.max
            overlay = mvccTable.overlay(of: range, at: revision, liveKeys: max(1, limit.keys), budget: &unlimited)
        case .count(let range):
            var budget = max(1, limits.bufferedKeys)
            overlay = mvccTable.overlay(of: range, at: revision, liveKeys: .max, budget: &budget)
        }
        return DetachedChunk(query: query, overlay: overlay, limits: limits)
    }

    /// The last revision that is flushed.
    package var storedRevision: Int64 { mvccTable.storedRevision }

    /// Whether a history query starts in the file.
    package func isHistoryStored(from revision: Int64, cursor: HistoryCursor?) -> Bool {
        cursor?.revision ?? revision <= mvccTable.storedRevision
    }

    /// Like `catchUp`, but it ends with the last flushed revision, and leaves `self.wantsPrevious` to the caller.
    ///
    /// - Precondition: `isHistoryStored`.
    package func detachCatchUp(
        from revision: Int64, cursor: HistoryCursor?, in ranges: [KeyRange], wantsPrevious: Bool, maxChanges: Int, maxBytes: Int,
        pieceLimit: RangeLimit, compacted: Int64
    ) -> DetachedHistory {
        DetachedHistory(
            request: BufferedMVCCTable.HistoryRequest(
                first: cursor?.revision ?? revision, last: cursor?.revision ?? mvccTable.storedRevision, ranges: ranges,
                wantsPrevious: wantsPrevious, compacted: compacted, maxChanges: maxChanges, maxBytes: maxBytes,
                pieceLimit: pieceLimit, cursor: cursor))
    }

    package func learn(_ findings: ReadFindings) {
        for (key, latest, revision) in findings.keys { mvccTable.learn(key, latest, storedRevision: revision) }
        for (range, revision, count) in findings.counts { mvccTable.pageCounts.record(count, of: range, at: revision) }
    }

    /// The keys that the Bloom filter will load next, if they should be prefetched now.
    package func takeFilterReadAhead() -> (after: [UInt8], count: Int)? { mvccTable.existenceFilter.takeReadAhead() }

    /// The first bucket of `range` that `RangeCountIndex` has not counted.
    package func uncountedBucket(in range: KeyRange) -> KeyRange? { mvccTable.countIndex.uncountedBucket(in: range) }

    /// Counts the first few thousand keys of a bucket. Call `RevisionReader.prefetch(bucket:)` first.
    package func index(_ bucket: KeyRange) throws(StorageError) { try mvccTable.index(bucket) }
}
