import Raft
import StateStore
import StorageFiles

/// Checks the `changes` tables of segments, which `history`, `diff` and `revert` read but a replay does not.
///
/// The replay records each flush again with the server's writer, and every segment with those entries must show the
/// same changes. Confined to one thread.
package final class ChangeAudit {
    let recorder: HistoryWriter
    /// At most one for each segment.
    package private(set) var findings: [StorageError] = []
    private var segments: [SegmentCatalog.Item]

    /// - Parameter scratch: A directory to create, with space for the changes of one flush.
    package init(of history: HistoryDirectory, scratch: String) {
        segments = history.segments
        recorder = HistoryWriter(
            directory: scratch, identity: Identity(member: MemberID(1), cluster: ClusterID(1), origin: "audit"))
    }

    /// Compares and discards what `recorder` has written.
    ///
    /// - Throws: If the comparison could not be made.
    func compareFlush() throws(StorageError) {
        recorder.endSegment()
        let progress = recorder.takeProgress()
        if let error = progress.unrecorded?.error { throw error }
        for file in progress.ended {
            if let replayed = try Segment.open(file, in: recorder.directory) { try compare(with: replayed) }
            try FileOperations.remove(recorder.directory + "/" + file.name)
        }
    }

    private func compare(with replayed: Segment) throws(StorageError) {
        let first = replayed.header.start.index
        let last = replayed.header.end.index
        let digests = try replayed.changeDigests(after: first, upTo: last)
        for item in segments {
            let start = max(first, item.header.start.index)
            let end = min(last, item.header.end.index)
            guard start < end else { continue }
            let expected = digests.dropFirst(Int(start - first)).prefix(Int(end - start))
            do throws(StorageError) {
                let found = try item.open().changeDigests(after: start, upTo: end)
                if found.elementsEqual(expected) { continue }
                let index = start + 1 + UInt64(zip(found, expected).prefix { $0 == $1 }.count)
                throw .corrupted(
                    file: item.path, location: "table changes, index \(index)",
                    reason: "replaying the entry gives other changes, so history, diff and revert would be wrong")
            } catch {
                findings.append(error)
                segments.removeAll { $0.path == item.path }
            }
        }
    }
}
