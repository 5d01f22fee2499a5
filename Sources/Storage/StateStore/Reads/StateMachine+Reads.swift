import MVCC
import StorageFiles

/// Prepares the reads that other threads run on their own connections.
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

    /// Runs the first step of a cursor if that needs nothing from the file.
    package func readFromMemory(_ cursor: ReadCursor) throws(StorageError) -> Result<ReadPage, MVCCError>? {
        guard !cursor.hasBegun, isInMemory(cursor.operation) else { return nil }
        cursor.begin(at: readableRevisions)
        return try cursor.step(mvccTable)
    }

    package func detachStep(of cursor: ReadCursor) -> DetachedStep {
        cursor.begin(at: readableRevisions)
        var onlyKey: KeyBytes?
        if case .range(let request) = cursor.operation, request.range.end == .single { onlyKey = KeyBytes(request.range.start) }
        return DetachedStep(cursor: cursor, buffers: mvccTable.snapshot(for: onlyKey), revision: cursor.revisions?.current ?? 0)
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

    package func learn(_ findings: ReadFindings) { mvccTable.learn(findings) }

    /// The keys that the Bloom filter will load next, if they should be prefetched now.
    package func takeFilterReadAhead() -> (after: [UInt8], count: Int)? { mvccTable.existenceFilter.takeReadAhead() }
}
