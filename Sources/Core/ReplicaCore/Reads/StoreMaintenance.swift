import Codec
import MVCC

/// The operator's requests about this member's store: its hash, and reclaiming its space.
package final class StoreMaintenance: ReplicaComponent {
    let context: ReplicaContext
    private let reads: Reads
    private let v3Watches: V3Watches

    init(_ context: ReplicaContext, _ reads: Reads, _ v3Watches: V3Watches) {
        self.context = context
        self.reads = reads
        self.v3Watches = v3Watches
    }

    /// Space is normally reclaimed when the member is idle. This reclaims it now, concurrently with other requests.
    package func reclaimSpace(awaitsCompaction: Bool, completion: @escaping (Unavailable?) -> Void) {
        guard !disk.isStopping else { return completion(.stopped) }
        stateQueue.vacuum(awaitsCompaction: awaitsCompaction) { completion(nil) }
    }

    /// The rows of the revision are kept for as long as the scan takes, whatever is compacted meanwhile. That is safe because this
    /// member sets its pace, not the client, and because no scan begins at a compacted revision.
    package func hash(revision: Int64, completion: @escaping (MVCCResult<MVCCHash>) -> Void) {
        let now = v3Watches.revisions
        let targetRevision = revision == 0 ? now.current : revision
        // The first chunk is refused if the revision is compacted by then. Any later compaction finds this hold.
        let held = max(targetRevision, now.compacted)
        stateQueue.holdRevision(held)
        let sum = KeyValueHash(revision: targetRevision)
        hash(sum, from: [0], MVCCHash(hash: 0, compacted: now.compacted, revision: targetRevision)) { [self] result in
            stateQueue.releaseRevision(held)
            // The apply thread was ahead of this loop, and had already compacted what was the latest revision here.
            if revision == 0, case .refused(.compacted, _) = result, v3Watches.revisions.current > targetRevision {
                return hash(revision: 0, completion: completion)
            }
            completion(result)
        }
    }

    /// Hashes the keys at one revision chunk by chunk, so that other requests are not delayed for long.
    private func hash(
        _ sum: KeyValueHash, from key: [UInt8], _ result: MVCCHash, _ completion: @escaping (MVCCResult<MVCCHash>) -> Void
    ) {
        var request = RangeRequest(KeyRange(key, .open))
        (request.revision, request.limit, request.maxChunkBytes) = (result.revision, Self.hashChunkKeys, Self.hashChunkBytes)
        // Also for the first chunk, which would otherwise count all keys.
        request.isContinuation = true
        // A concurrent compaction does not abort the scan.
        request.isInProgress = key != [0]
        _ = reads.read(.range(request), isSerializable: true) { [weak self] found in
            switch found {
            case .done(.range(let page), let revision):
                var sum = sum
                for state in page.keyValues { sum.add(state) }
                guard page.hasMore, let last = page.keyValues.last, let self else {
                    var result = result
                    result.hash = sum.value
                    return completion(.done(result, revision: revision))
                }
                hash(sum, from: last.key + [0], result, completion)
            case .done: completion(.unavailable(.stopped))
            case .refused(let error, let revision): completion(.refused(error, revision: revision))
            case .denied: completion(.denied)
            case .unavailable(let reason): completion(.unavailable(reason))
            }
        }
    }

    private static let hashChunkKeys: Int64 = 512
    private static let hashChunkBytes = 1 << 20
}
