import Raft
import SQLite
import StateStore
import StateTransfer
import StorageFiles

/// Two archived segments with one member's ID that have an entry's index in common.
///
/// A member that applies entries again after a crash leaves such a pair, and its files agree. If they do not, two
/// copies of the member have uploaded to one path, and the timeline cannot be restored. See "Two histories" in
/// docs/architecture/remote-archive.md.
struct SegmentOverlap: Hashable, Sendable {
    let earlier: HistoryFile
    let later: HistoryFile

    /// Pairs each segment with the one of its member that reaches furthest into it.
    ///
    /// - Parameter files: Those of one timeline. The result does not depend on their order.
    static func all(among files: [HistoryFile]) -> [SegmentOverlap] {
        var furthest: [MemberID: HistoryFile] = [:]
        var overlaps: [SegmentOverlap] = []
        for file in files.sorted(by: { ($0.start, $0.end) < ($1.start, $1.end) }) where !file.isBase && !file.isOpen {
            let previous = furthest[file.member]
            if let previous, file.start < previous.end {
                overlaps.append(SegmentOverlap(earlier: previous, later: file))
            }
            if file.end > previous?.end ?? 0 { furthest[file.member] = file }
        }
        return overlaps
    }

    /// Downloads both files, and compares their last common entry. A corrupt file contradicts nothing, because a
    /// restore does not use it either.
    ///
    /// - Parameters:
    ///   - sizes: The listing.
    ///   - staging: The directory for the downloads.
    /// - Throws: `rejected` if they have different histories, and `failed` if that could not be found out.
    func requireOneHistory(in rclone: Rclone, sizes: [String: Int], staging: String, _ cancellation: CancellationToken)
        throws(StorageError)
    {
        let download = staging + "/overlap.zst"
        let first = staging + "/overlap-1"
        let second = staging + "/overlap-2"
        defer { for path in [download, first, second] { try? FileOperations.remove(path) } }
        func open(_ file: HistoryFile, at path: String) throws(StorageError) -> Segment? {
            try FileOperations.remove(download)
            do throws(StorageError) {
                try rclone.download(file.name, bytes: sizes[file.name] ?? 0, to: file.isCompressed ? download : path)
            } catch { throw .failed("cannot fetch \(file.name): \(error); check the store and rclone's configuration") }
            if file.isCompressed { try Zstd.decompress(download, to: path, cancellation) }
            return try Segment(try Connection(path, as: .immutable), file)
        }
        do throws(StorageError) {
            guard let one = try open(earlier, at: first), let other = try open(later, at: second),
                try !one.hasSameHistory(as: other)
            else { return }
        } catch {
            if error.isCorruption { return }
            throw .failed("two overlapping segments of \(rclone.remote) could not be compared: \(error)")
        }
        throw .rejected(
            "\(earlier.name) and \(later.name) in \(rclone.remote) have different histories for the same indexes, so "
                + "the archive cannot be restored. A clone or an old copy of the data directory has uploaded there; "
                + "give each cluster that you keep a new path in the bucket")
    }
}
