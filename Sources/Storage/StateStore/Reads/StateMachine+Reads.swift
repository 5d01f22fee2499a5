import MVCC
import StorageFiles

/// Prepares the reads that other threads run on their own connections.
extension StateMachine {
    /// The write buffers for a `RevisionReader`. They have at least the revision of the last `publish`.
    package var publishedBuffers: PublishedBuffers { mvccTable.published }

    /// Lets other threads read the revisions that are applied so far.
    package func publish() { mvccTable.publish() }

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

    package func learn(_ counts: BucketCounts) {
        if counts.isEmpty { return }
        mvccTable.learn(counts)
        publish()
    }

    /// The keys that the Bloom filter will load next, if they should be prefetched now.
    package func takeFilterReadAhead() -> (after: [UInt8], count: Int)? { mvccTable.existenceFilter.takeReadAhead() }
}
