import Codec
import History
import Raft
import StateStore
import StorageFiles

/// A running member's knowledge of its remote archive, which it lists from time to time.
struct RemoteSurvey {
    private struct Running {
        /// Fails unless the segments of each overlap agree.
        let job: ArchiverJob<(listing: RemoteListing, overlaps: [SegmentOverlap])>
        let timeline: Timeline
        /// As of the start, because the listing may lack what was uploaded since.
        let progress: ArchiveProgress
    }

    let remote: String
    private let member: MemberID
    private let interval: Int64
    private let staging: String
    private var running: Running?
    /// The start of the next listing. It is `max` while one runs, unless an upload has outdated that one.
    private var dueAt = MonotonicTime.min
    /// The timeline whose records the archive is known to have.
    private var recorded: Timeline?
    /// The overlaps of the last listing, which need not be downloaded again.
    private var agreeing: Set<SegmentOverlap> = []
    /// Nil until it is known.
    private(set) var outlook: ReturnOutlook?

    /// - Parameter staging: The directory for temporary files.
    init(remote: String, member: MemberID, interval: Int64, staging: String) {
        self.remote = remote
        self.member = member
        self.interval = min(interval, 3600 * HistorySettings.second)
        self.staging = staging
    }

    /// The upload of a file, with the records of its timeline if those may be missing.
    ///
    /// - Parameters:
    ///   - tail: The result of the previous upload. Its files are those that this process has yet to compare with.
    ///   - present: The member's timeline. An earlier one must not record that it has seen its successor.
    ///   - isReturning: Whether the founder has recorded the other timelines. It has not seen what they uploaded since.
    /// - Returns: The work, which throws `rejected` if the archive has another history in the present timeline.
    func upload(_ delivery: Delivery, tail: Delivery.Tail?, present: Timeline, isReturning: Bool)
        -> @Sendable (CancellationToken) throws(StorageError) -> Delivery.Outcome
    {
        let item = delivery.item
        let timeline = delivery.timeline
        let mayLackRecords = timeline == present && recorded != present
        let revision = UInt64(clamping: KeySpace.allCases.map(item.range.end.revision(of:)).max() ?? 0)
        return { [remote, staging] (cancellation) throws(StorageError) in
            let rclone = Rclone(remote, cancellation: cancellation)
            var files = tail?.files ?? []
            // Set if the timeline has no `timeline` record.
            var unrecorded: RemoteListing?
            if mayLackRecords || tail?.timeline != timeline {
                let names = Array(try rclone.list().keys)
                files = HistoryFile.all(named: names, prefix: timeline)
                // Pruning may have left no overlapping file to compare with.
                if timeline == present, let ahead = files.last(where: delivery.isBehind(_:)) {
                    throw Self.behind(remote, endingAt: ahead.end)
                }
                let listing = RemoteListing(names: names)
                if mayLackRecords, listing.recordedRevisions[present] == nil { unrecorded = listing }
            }
            let rest = Delivery.Tail(timeline: timeline, files: files.filter { $0.end > item.end }, separate: [])
            if let file = try delivery.contradiction(among: files, in: rclone, staging: staging, cancellation) {
                // After `--force-new-cluster`, the file must not hold up the new timeline, which has its effects.
                guard timeline == present else { return .archived(substitutes: [], tail: rest) }
                throw .rejected(
                    "\(remote) has \(file.name) with a different history for the same indexes, as after an old copy of "
                        + "the data directory was put back; give the cluster another path in the bucket")
            }
            let command: ArchiverHost.Command = { [unrecorded] (path, name, _) throws(StorageError) in
                guard let unrecorded else { return try rclone.upload(path, as: name) }
                for record in unrecorded.unseen(by: present) where !isReturning { try rclone.add(record) }
                try rclone.upload(path, as: name)
                try rclone.add(.timeline(present, revision: revision))
            }
            _ = try delivery.run(command, staging: staging, cancellation)
            return .archived(substitutes: [], tail: rest)
        }
    }

    private static func behind(_ remote: String, endingAt end: UInt64) -> StorageError {
        .rejected(
            "\(remote) has entries up to \(end) with this member's ID, which it has never had, as when a clone uploads "
                + "there or an old copy of the data directory was put back; give the cluster another path in the bucket"
        )
    }

    mutating func handleUpload(of item: HistoryItem, in timeline: Timeline) {
        if recorded != timeline || item.file.isBase || outlook == .unreachable { dueAt = .min }
        recorded = timeline
    }

    mutating func startIfDue(
        for timeline: Timeline, _ progress: ArchiveProgress, on host: ArchiverHost, at now: MonotonicTime
    ) {
        guard running == nil, now >= dueAt, timeline.number != Timeline.unassigned else { return }
        dueAt = .max
        let job = ArchiverJob(.archive, on: host) { [remote, staging, agreeing] (cancellation) throws(StorageError) in
            let rclone = Rclone(remote, cancellation: cancellation)
            let sizes = try rclone.list()
            let overlaps = SegmentOverlap.all(among: HistoryFile.all(named: Array(sizes.keys), prefix: timeline))
            for overlap in overlaps.reversed() where !agreeing.contains(overlap) {
                try overlap.requireOneHistory(in: rclone, sizes: sizes, staging: staging, cancellation)
            }
            return (listing: RemoteListing(names: sizes.keys), overlaps: overlaps)
        }
        running = Running(job: job, timeline: timeline, progress: progress)
    }

    /// Collects a finished listing.
    ///
    /// - Parameters:
    ///   - uploadedEnd: The last index that this member has uploaded by now.
    ///   - lastIndex: The last entry that it has had.
    /// - Returns: Whether the archive can no longer restore what this member has uploaded.
    mutating func collect(uploadedEnd: UInt64, lastIndex: UInt64, at now: MonotonicTime) throws(StorageError) -> Bool {
        guard let finished = running, let result = finished.job.result else { return false }
        running = nil
        var intervals = 1
        defer { dueAt = min(dueAt, now + Int64(intervals) * interval) }
        // An outage does not end a known conflict.
        if case .failure(.rejected) = result { outlook = .twoHistories }
        if outlook != .twoHistories { outlook = .unreachable }
        let (listing, overlaps) = try result.get()
        agreeing = Set(overlaps)
        let timeline = finished.timeline
        let progress = finished.progress
        let listedEnd = listing.end(of: timeline, from: member)
        // An idle member has no upload that would notice this.
        guard listedEnd <= max(uploadedEnd, lastIndex) else {
            outlook = .otherTimeline
            throw Self.behind(remote, endingAt: listedEnd)
        }
        // A segment of this member that it does not remember may have another history. The next upload compares it.
        let isKnown = progress.lastIndex(of: timeline.number) != nil && listedEnd <= uploadedEnd
        outlook = isKnown ? listing.outlook(for: timeline) : nil
        // A request lists about 1,000 names, so the listings cost about as many requests as the uploads.
        intervals = min(1 + listing.count / 1000, outlook == .clear ? 60 : 5)
        if outlook != nil, listing.recordedRevisions[timeline] == nil { recorded = nil }
        let restorableEnd = listing.restorableEnds[timeline] ?? 0
        return progress.timeline == timeline.number && progress.isRestorable && restorableEnd < progress.end
    }

    func cancel() { running?.job.cancellation.cancel() }
}
