import History
import StateStore
import StorageFiles

/// Adds a member's `timeline` record to a remote archive. Confined to the archiver's thread. See "Records" in
/// docs/architecture/archive.md.
final class TimelineRecords {
    private let host: ArchiverHost
    private var job: ArchiverJob<Timeline>?

    init(host: ArchiverHost) { self.host = host }

    var isRunning: Bool { job != nil }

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
