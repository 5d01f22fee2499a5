import Codec
import History
import StateStore
import StorageFiles

/// A member's part in the records by which its timeline replaces the others in a remote archive. Confined to the
/// archiver's thread. See "Records" in docs/architecture/remote-archive.md.
///
/// Only a timeline that began with data replaces any. A member that has joined cannot always tell how its timeline
/// began, so those that can tell it.
final class TimelineRecords {
    /// Whether the present timeline is known to have begun with a restore, an import or `--force-new-cluster`.
    private var beganWithData: Bool
    private let hasJoined: Bool
    private let host: ArchiverHost
    private var job: ArchiverJob<Timeline>?

    /// - Parameter beganWithData: Whether the member's start has shown that.
    init(_ identity: Identity, beganWithData: Bool, host: ArchiverHost) {
        self.beganWithData = beganWithData || identity.beganWithData
        hasJoined = identity.hasJoined
        self.host = host
    }

    var isRunning: Bool { job != nil }

    /// The report by which a member says that the timeline began with data. It has the place of the remote's receipts,
    /// of which there are none. Release 1.2 takes it for one about another destination, and ignores it.
    private static let evidence = ArchiveReport(
        destination: UInt64(ArchiveProgress.checksum([], "the timeline began with data")), isAvailable: false,
        receipts: [])

    var report: ArchiveReport? { beganWithData ? Self.evidence : nil }

    func receive(_ reports: ArchiveMailbox.Incoming) {
        if reports.contains(where: { $0.report.archives.contains(Self.evidence) }) { beganWithData = true }
    }

    /// Only `--force-new-cluster` gives one member two timelines. Retention may remove the evidence, so it is kept.
    func update(_ contents: HistoryContents, _ progress: ArchiveProgress) {
        let timelines = [contents.segments.first?.timeline, progress.timeline, contents.timeline].compactMap { $0 }
        if Set(timelines).subtracting([Timeline.unassigned]).count > 1 { beganWithData = true }
    }

    /// The records that must precede the next file of the present timeline.
    ///
    /// A member that cannot tell may have been first, and have added the `timeline` record without them. The member that
    /// began the timeline then adds them before its own first file.
    ///
    /// - Parameter isRecorded: Whether the archive has the `timeline` record.
    func seenRecords(missingFrom view: ArchiveView, isRecorded: Bool) -> [RemoteRecord] {
        beganWithData && (!isRecorded || !hasJoined && !view.hasOwnFile) ? view.unseen : []
    }

    /// Starts adding the `timeline` record, unless an attempt is running.
    func addTimelineRecord(at site: ArchiveSite, state: HistoryPosition) {
        guard job == nil else { return }
        let revision = UInt64(clamping: KeySpace.allCases.map(state.revision(of:)).max() ?? 0)
        job = ArchiverJob(.archive, on: host) { (cancellation) throws(StorageError) in
            let record = RemoteRecord.timeline(site.timeline, revision: revision)
            try site.store.add([record], scratch: site.scratchPath("record"), cancellation)
            return site.timeline
        }
    }

    /// Returns the timeline whose record has arrived; nil unless an attempt has ended.
    func collect() -> Result<Timeline, StorageError>? {
        guard let result = job?.result else { return nil }
        job = nil
        return result
    }

    func cancel() { job?.cancellation.cancel() }
}
