import Codec
import MVCC

/// The operator's requests about this member's store: its hash, and reclaiming its space.
package final class StoreMaintenance: ReplicaComponent {
    let context: ReplicaContext
    private let reads: Reads

    init(_ context: ReplicaContext, _ reads: Reads) {
        self.context = context
        self.reads = reads
    }

    /// Space is normally reclaimed when the member is idle. This reclaims it now, concurrently with other requests.
    ///
    /// - Parameter awaitsCompaction: True for a physical compaction; false for a defragmentation, which also erases deleted rows.
    package func reclaimSpace(awaitsCompaction: Bool, completion: @escaping (Unavailable?) -> Void) {
        guard !disk.isStopping else { return completion(.stopped) }
        stateQueue.vacuum(awaitsCompaction: awaitsCompaction, completion: completion)
    }

    /// Hashes the keys at one revision page by page, so that other requests are not delayed for long.
    package func hash(revision: Int64, completion: @escaping (MVCCResult<MVCCHash>) -> Void) {
        var request = RangeRequest(KeyRange([0], .open))
        request.revision = revision
        hashNextPage(ReadCursor(.range(request)), onto: nil, completion)
    }

    private func hashNextPage(
        _ cursor: ReadCursor, onto sum: KeyValueHash?, _ completion: @escaping (MVCCResult<MVCCHash>) -> Void
    ) {
        _ = reads.read(cursor, isSerializable: true) { [weak self] found in
            var next: KeyValueHash?
            let result = found.compactMap { page -> MVCCHash? in
                // Nil if the cursor starts again.
                guard let compacted = cursor.revisions?.compacted else { return nil }
                var sum = sum ?? KeyValueHash(revision: cursor.oldestRevision)
                for case .range(let keys, _) in page.pieces { for state in keys.keyValues { sum.add(state) } }
                next = sum
                return page.isLast ? MVCCHash(hash: sum.value, compacted: compacted, revision: cursor.oldestRevision) : nil
            }
            if let result { completion(result) } else { self?.hashNextPage(cursor, onto: next, completion) }
        }
    }
}
