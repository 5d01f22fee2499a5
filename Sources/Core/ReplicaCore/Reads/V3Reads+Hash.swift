import Codec
import MVCC

extension V3Reads {
    /// Hashes the keys at one revision page by page, so that other requests are not delayed for long.
    package func hash(revision: Int64, completion: @escaping (MVCCResult<MVCCHash>) -> Void) {
        var request = RangeRequest(KeyRange([0], .open))
        request.revision = revision
        hashNextPage(ReadCursor(.range(request)), onto: nil, completion)
    }

    private func hashNextPage(
        _ cursor: ReadCursor, onto sum: KeyValueHash?, _ completion: @escaping (MVCCResult<MVCCHash>) -> Void
    ) {
        _ = read(cursor, isSerializable: true) { [self] found in
            var next: KeyValueHash?
            let result = found.compactMap { page -> MVCCHash? in
                // Nil if the cursor starts again.
                guard let compacted = cursor.revisions?.compacted else { return nil }
                var sum = sum ?? KeyValueHash(revision: cursor.oldestRevision)
                for case .range(let keys, _) in page.pieces { for state in keys.keyValues { sum.add(state) } }
                next = sum
                return page.isLast ? MVCCHash(hash: sum.value, compacted: compacted, revision: cursor.oldestRevision) : nil
            }
            if let result { completion(result) } else { hashNextPage(cursor, onto: next, completion) }
        }
    }
}
