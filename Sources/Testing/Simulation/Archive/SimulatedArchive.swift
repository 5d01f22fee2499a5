import Archiving
import HistoryStore
import StateStore
import StorageFiles

/// The archive of a simulation, as a checker or an operator reads it.
struct SimulatedArchive {
    /// Nil for a directory.
    let bucket: SimulatedBucket?

    /// Makes the archiver use the bucket, if there is one.
    func connect(_ host: inout ArchiverHost) { if let bucket { host.remoteStore = { _ in bucket } } }

    /// The directory that has the files of a timeline.
    func directory(of timeline: Timeline) -> String { Archive.locate(path(of: timeline)).directory }

    /// The element of `Archive.directories` for a timeline.
    private func path(of timeline: Timeline) -> String {
        bucket.map { "\($0.path)/\(timeline).*" } ?? "\(SimulatedArchiver.volume)/\(timeline)"
    }

    /// Lists a timeline.
    func open(_ timeline: Timeline, maxSegmentBytes: Int = 32 << 20) throws(StorageError) -> ArchivedTimeline {
        try ArchivedTimeline(path(of: timeline), source: ArchiveSource(bucket, maxSegmentBytes: maxSegmentBytes))
    }

    /// Whether an injected fault explains why a file is unreadable.
    func isTorn(_ file: HistoryFile) -> Bool {
        bucket.map { $0.tornPaths.contains($0.path + "/" + file.name) } ?? false
    }
}

/// The kinds of storage for a simulated archive.
package enum ArchiveStorage: CaseIterable, Sendable {
    case directory, bucket, writeOnceBucket

    func makeArchive(seed: UInt64) -> SimulatedArchive {
        SimulatedArchive(
            bucket: self == .directory ? nil : SimulatedBucket(isWriteOnce: self == .writeOnceBucket, seed: seed))
    }

    /// The settings with this archive, and no other.
    func applied(to settings: HistorySettings) -> HistorySettings {
        var settings = settings
        settings.archiveDirectory = self == .directory ? SimulatedArchiver.volume : nil
        settings.archiveRemote = self == .directory ? nil : SimulatedBucket.remote
        return settings
    }
}
