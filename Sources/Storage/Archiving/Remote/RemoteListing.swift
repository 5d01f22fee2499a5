import History
import StateStore
import StorageFiles

/// The timelines of a remote archive according to its names, and the rule for what a founder does with them. Does no
/// I/O. See docs/architecture/archive.md.
package struct RemoteListing: Sendable {
    package struct Target: Equatable, Sendable {
        package let timeline: Timeline
        /// Set if a person has chosen a moment.
        package var index: UInt64?
    }

    package enum Verdict: Equatable, Sendable {
        case startEmpty
        case restore(Target)
        /// There is no timeline, and nothing proves that there never was one.
        case noData
        case noLatestTimeline
        /// The timeline would be restored, but a running cluster has objected.
        case disputed(Timeline)
    }

    /// The last index of each timeline; 0 if it is known to exist, but no file tells an index.
    package private(set) var ends: [Timeline: UInt64] = [:]
    /// The last index that follows a base snapshot, or the first entry, without a gap.
    package private(set) var restorableEnds: [Timeline: UInt64] = [:]
    /// A name that belongs to no timeline, and so suggests a wrong path.
    package private(set) var foreignName: String?
    /// The revisions of the `timeline` records.
    package private(set) var recordedRevisions: [Timeline: UInt64] = [:]
    private var records: Set<RemoteRecord> = []
    private var seenEnds: [Timeline: [Timeline: UInt64]] = [:]
    private let disputes: Disputes
    private var lastChoice: UInt64 { disputes.lastChoice }

    package init(_ listing: ArchiveListing) {
        disputes = Disputes(listing)
        // Files that an archive command has encrypted, if the archive began with one.
        var encoded: [Timeline?: [HistoryFile]] = [:]
        // Newer versions of rclone leave such a file when an upload is interrupted.
        for name in listing.otherNames where !name.hasSuffix(".partial") {
            if let file = HistoryFile(extendedName: name) {
                encoded[file.prefix, default: []].append(file)
            } else if let record = RemoteRecord(name: name) {
                add(record)
            } else if let timeline = Archive.timeline(packedIn: String(name.prefix { $0 != "/" })) {
                ends[timeline] = 0
            } else {
                foreignName = min(name, foreignName ?? name)
            }
        }
        for prefix in Set(listing.prefixes + encoded.keys) {
            var files = listing[prefix].map(\.file)
            if let encoded = encoded[prefix] { files = (files + encoded).sorted { $0.isOrdered(before: $1) } }
            guard let timeline = prefix else {
                foreignName = foreignName ?? files.first?.name
                continue
            }
            let extent = ListedExtent(files)
            ends[timeline] = extent.end
            restorableEnds[timeline] = extent.restorableEnd
        }
    }

    private mutating func add(_ record: RemoteRecord) {
        records.insert(record)
        switch record {
        case .newArchive, .chosen, .disputed: break
        case .seen(let observer, let other, let end):
            let known = seenEnds[observer]?[other] ?? 0
            seenEnds[observer, default: [:]][other] = max(known, end)
        case .timeline(let timeline, let revision):
            ends[timeline] = 0
            recordedRevisions[timeline] = max(revision, recordedRevisions[timeline] ?? 0)
        }
    }

    package var timelines: [Timeline] { ends.keys.sorted { $0.description < $1.description } }

    /// Whether the archive has nothing, except perhaps its mark.
    package var isUnused: Bool { ends.isEmpty && foreignName == nil && records.isSubset(of: [.newArchive]) }

    package var verdict: Verdict {
        guard !ends.isEmpty else { return isUnused && records.contains(.newArchive) ? .startEmpty : .noData }
        guard let target else { return .noLatestTimeline }
        return disputes.contains(target.timeline) ? .disputed(target.timeline) : .restore(target)
    }

    /// The chosen state, or else the latest.
    private var target: Target? {
        var targets = chosenTargets
        if targets.isEmpty { targets = timelines.filter(isLatest).map { Target(timeline: $0) } }
        return targets.count == 1 ? targets[0] : nil
    }

    /// The record with which a running cluster objects to a rival that has replaced its timeline; nil if there is none,
    /// or if a person has chosen it.
    func objection(by timeline: Timeline) -> RemoteRecord? {
        guard chosenTargets.isEmpty, let rival = target?.timeline, end(of: timeline, seenBy: rival) != nil,
            rival != timeline
        else { return nil }
        return disputes.record(against: rival, at: ends[rival] ?? 0)
    }

    /// A timeline that another has seen was replaced by that one, or rejected by a person.
    private func isLatest(_ timeline: Timeline) -> Bool {
        unseen(by: timeline).isEmpty && !ends.keys.contains { end(of: timeline, seenBy: $0) != nil }
    }

    /// A founder writes its records before its timeline has a number. They count for each timeline of its cluster.
    private func end(of other: Timeline, seenBy observer: Timeline) -> UInt64? {
        let founder = Timeline(cluster: observer.cluster, number: Timeline.unassigned)
        return [observer, founder].compactMap { seenEnds[$0]?[other] }.max()
    }

    /// The `seen` records that the timeline lacks for being the latest.
    package func unseen(by timeline: Timeline) -> [RemoteRecord] {
        ends.compactMap { other, end in
            let isSeen = self.end(of: other, seenBy: timeline).map { $0 >= end } ?? false
            return other == timeline || isSeen ? nil : RemoteRecord.seen(by: timeline, other: other, end: end)
        }
    }

    /// The `seen` records for the timelines that this one has not seen at all. If another has grown since it was seen,
    /// it has writes that this one lacks, and a person must choose.
    func neverSeen(by timeline: Timeline) -> [RemoteRecord] {
        timelines.filter { $0 != timeline && end(of: $0, seenBy: timeline) == nil }.map {
            .seen(by: timeline, other: $0, end: ends[$0] ?? 0)
        }
    }

    /// The reason why a return would not choose the end of this timeline; nil if it would.
    func rivalry(for timeline: Timeline) -> RestoreOutlook? {
        switch verdict {
        case .startEmpty, .noData: .empty
        case .noLatestTimeline: .noLatestTimeline
        case .disputed: .disputed
        case .restore(let target): target == Target(timeline: timeline) ? nil : .otherTimeline
        }
    }

    // MARK: Choices

    /// The records that make this the state to restore, until the archive changes. Those after the first keep the
    /// rejected timelines from becoming the latest then.
    ///
    /// - Parameter index: Nil for the end of the timeline, however far that grows.
    package func choice(of timeline: Timeline, at index: UInt64?) -> [RemoteRecord] {
        let target = Target(timeline: timeline, index: index)
        return [.chosen(number: lastChoice + 1, timeline, index: index ?? 0, digest: digest(for: target))]
            + unseen(by: timeline)
    }

    /// The last choice. There are several if people chose at the same moment.
    private var lastChoices: [(target: Target, hasLapsed: Bool)] {
        records.compactMap { record in
            guard case .chosen(lastChoice, let timeline, let index, let recorded) = record else { return nil }
            let target = Target(timeline: timeline, index: index == 0 ? nil : index)
            return (target, recorded != digest(for: target))
        }
    }

    private var chosenTargets: [Target] { lastChoices.filter { !$0.hasLapsed }.map(\.target) }

    /// The last choice, if the archive has changed before it was carried out. Nil once a later timeline has replaced the
    /// chosen one, because every return ends its choice that way.
    package var lapsedChoice: Target? {
        guard chosenTargets.isEmpty, let choice = lastChoices.first?.target else { return nil }
        if let latest = target, latest.timeline != choice.timeline { return nil }
        return choice
    }

    /// Covers the ends of all timelines of which the target discards something.
    private func digest(for target: Target) -> UInt64 {
        let discarded = timelines.filter { $0 != target.timeline || target.index != nil }
        return UInt64(ArchiveProgress.checksum([], discarded.map { "\($0) \(ends[$0] ?? 0)\n" }.joined()))
    }
}
