import Algorithms
import History
import HistoryStore
import Raft
import StateStore
import StorageFiles

/// One timeline of an archive, as listed at one moment. It chooses files by their names, and opens as few as it can.
///
/// A name is believed until its file fails to open. The choice is then made again without that file. Confined to one
/// thread.
package final class ArchivedTimeline {
    private struct Outline: HistoryExtent {
        let path: String
        var timeline: Timeline?
        var windows: [RetainedWindow] = []
        var restorable: [RetainedWindow] = []
        var unreadable: [HistoryDirectory.UnreadableFile] = []
        var baseFiles: [HistoryFile] = []
    }

    /// An element of `Archive.directories`.
    package let path: String
    package let directory: String
    /// The names that look like renamed segments or base snapshots.
    package private(set) var ignoredNames: [String] = []
    /// Ordered by `start`, including those that have failed to open.
    private(set) var listed: [HistoryFile] = []
    /// For each offset of `listed`, the highest index in the files before it.
    private var reach: [UInt64] = []
    /// The oldest files, if they could not be fetched, as from cold storage. They are left out as if they were pruned.
    package private(set) var unreadableStart: StorageError?
    package let listing: ArchiveListing
    private let prefix: Timeline?
    let source: ArchiveSource
    private(set) var failures: [HistoryFile: StorageError] = [:]
    private var segments: [HistoryFile: SegmentCatalog.Item] = [:]
    private var bases: [HistoryFile: BaseSnapshot] = [:]
    package private(set) var timeline: Timeline?
    /// Set if names do not suffice: that of an open segment lacks its end, and a member renames its files at any time.
    private(set) var whole: HistoryDirectory?

    /// For the history of a member or a recorder, the notes on what it lacks of the latest state.
    package private(set) var freshnessNotices: [String] = []
    /// Whether it is the history in the directory of a member or a recorder that does not run.
    package private(set) var isOfStoppedMember: Bool = false

    /// The most unreadable files in a row that are fetched one by one in search of a readable one.
    private static let maxSkippedAtStart = 8, maxSkippedAtEnd = 30
    /// The number of files on each side of a conflict that are read to settle it. Three members archive so many in a day.
    private static let maxVotingDistance = 5000

    /// - Parameter path: A member's history directory may be given too.
    package init(_ path: String, source: ArchiveSource = ArchiveSource()) throws(StorageError) {
        let (directory, prefix) = Archive.locate(path)
        self.path = path
        self.directory = directory
        self.source = source
        self.prefix = prefix
        timeline = Archive.timeline(of: path)
        // `history` itself may be a link to another disk, or the path a link to it.
        let owner = [path, FileOperations.resolved(path)].compactMap(Self.owner(ofHistory:)).first
        // Without a log beside it, a history is like any copy of one.
        let member = owner.flatMap { owner in
            FileSystem.simulated == nil && FileOperations.exists(owner.log) ? DirectorySource(owner) : nil
        }
        member?.requestFlush()
        listing = try source.list(directory)
        var files = listing[prefix].map(\.file)
        ignoredNames = listing.otherNames.filter { name in
            name.hasPrefix(prefix?.description ?? "") && !name.hasPrefix(".") && name.contains(".db")
                && !["-journal", ".partial"].contains(where: name.hasSuffix)
        }.sorted()
        for name in ignoredNames {
            guard let file = HistoryFile(extendedName: name), file.prefix == prefix,
                listing.entry(for: file) == nil, listing.entry(for: file.compressed) == nil
            else { continue }
            files.append(file)
            failures[file] = .rejected(
                "\(directory)/\(name) cannot be read; decompress or decrypt it, or use --restore-command")
        }
        listed = failures.isEmpty ? files : files.sorted { $0.isOrdered(before: $1) }
        reach = listed.reductions(0) { max($0, $1.end) }
        if let owner {
            whole = try HistoryDirectory(of: owner, cluster: nil)
            isOfStoppedMember = owner.lockHolder == .unlocked
            freshnessNotices = member?.freshness.notices(after: Index(whole?.windows.last?.end.index ?? 0)) ?? []
        } else if listed.contains(where: \.isOpen) {
            whole = try open()
        }
    }

    private static func owner(ofHistory path: String) -> DataDirectory? {
        let owner = DataDirectory(path: FileOperations.directoryOf(FileOperations.directoryOf(path)))
        return [path, "./" + path].contains(owner.history) ? owner : nil
    }

    // MARK: Names

    /// The files that are not known to be unreadable, ordered by `start`.
    package var files: [HistoryFile] { failures.isEmpty ? listed : listed.filter { failures[$0] == nil } }

    /// Whether a segment or a base snapshot has been removed since the listing. A remote archive is never listed again.
    package var hasVanishedFiles: Bool {
        !source.isRemote && listing.hasFiles(missingFrom: (try? source.list(directory)) ?? listing)
    }

    /// Whether the store is a remote of rclone.
    package var isOnRemote: Bool { source.store.hasRecords }

    /// The size of the files in bytes, if the store lists sizes.
    package var listedBytes: Int { listing[prefix].reduce(0) { $0 &+ $1.bytes } }

    /// The listed files that have a state in `range`, ordered by `start`.
    private func touching(_ range: ClosedRange<UInt64>) -> [HistoryFile] {
        let end = listed.partitioningIndex { $0.start > range.upperBound }
        let start = max(reach.partitioningIndex { $0 >= range.lowerBound } - 1, 0)
        return listed[min(start, end)..<end].filter { $0.end >= range.lowerBound }
    }

    /// `files`, divided at the gaps.
    private var runs: [(files: ArraySlice<HistoryFile>, start: UInt64, end: UInt64)] {
        let files = files
        var runs: [(files: ArraySlice<HistoryFile>, start: UInt64, end: UInt64)] = []
        var first = 0
        var end: UInt64 = 0
        for (offset, file) in files.enumerated() {
            end = max(end, file.end)
            guard offset + 1 == files.count || files[offset + 1].start > end else { continue }
            runs.append((files[first...offset], files[first].start, end))
            first = offset + 1
        }
        return runs
    }

    private func unreadable(among files: [HistoryFile]) -> [HistoryDirectory.UnreadableFile] {
        failures.isEmpty
            ? []
            : files.compactMap { file in failures[file].map { HistoryDirectory.UnreadableFile(file: file, error: $0) } }
    }

    /// Leaves a file out of all later choices. Returns false if that changes nothing.
    package func exclude(_ file: HistoryFile, because error: StorageError) -> Bool {
        failures.updateValue(error, forKey: file) == nil && whole == nil
    }

    // MARK: Single files

    /// Reads a file's header once. Returns false if the file is unreadable.
    private func load(_ file: HistoryFile) throws(StorageError) -> Bool {
        guard failures[file] == nil, segments[file] == nil, bases[file] == nil else { return failures[file] == nil }
        do throws(StorageError) {
            if file.isBase {
                bases[file] = try BaseSnapshot(file, in: directory, source: source)
            } else if let header = try Segment.open(file, in: directory, source: source)?.header {
                segments[file] = SegmentCatalog.Item(directory: directory, header: header, source: source)
            }
        } catch {
            try source.requireWorking(for: file.prefix)
            failures[file] = error
            return false
        }
        if timeline?.number ?? Timeline.unassigned == Timeline.unassigned {
            timeline = segments[file]?.header.timeline ?? bases[file]?.timeline
        }
        return true
    }

    /// Nil if the segment is unreadable.
    func header(of file: HistoryFile) throws(StorageError) -> SegmentHeader? {
        try load(file) ? segments[file]?.header : nil
    }

    /// Frees what is kept of a file that will not be read again.
    func release(_ file: HistoryFile) throws(StorageError) {
        segments[file] = nil
        if failures[file]?.isCorruption == true { failures[file] = nil }
        try source.release(file, in: directory)
    }

    /// The state of each base snapshot that a readable file has. One transfer fetches the segments that tell them.
    package func basePositions() throws(StorageError) -> [HistoryPosition] {
        let indexes = files.filter(\.isBase).map(\.start)
        source.expect(indexes.compactMap { touching($0...$0).first { !$0.isBase } })
        var positions: [HistoryPosition?] = []
        for index in indexes { positions.append(try position(at: index)) }
        return positions.compactMap { $0 }
    }

    /// Reads the oldest of these files that can be read. In a remote archive, a long series of unreadable ones is
    /// passed by bisection, and becomes `unreadableStart`.
    private func loadFirst(of files: ArraySlice<HistoryFile>) throws(StorageError) {
        guard source.isRemote, let first = files.first, files.count > Self.maxSkippedAtStart else {
            for file in files where try load(file) { break }
            return
        }
        func isReadable(_ file: HistoryFile) throws(StorageError) -> Bool {
            try source.tolerating(prefix) { () throws(StorageError) in try load(file) }
        }
        for file in files.prefix(Self.maxSkippedAtStart) where try isReadable(file) { return }
        // A base snapshot may be large.
        let candidates = files.dropFirst(Self.maxSkippedAtStart).filter { !$0.isBase }
        var unknown = candidates.indices
        while !unknown.isEmpty {
            let middle = unknown.lowerBound + unknown.count / 2
            unknown = try isReadable(candidates[middle]) ? unknown.lowerBound..<middle : middle + 1..<unknown.upperBound
        }
        let error = failures[first] ?? .failed("\(first.name) is unreadable")
        guard unknown.lowerBound < candidates.count else { throw error }
        let start = candidates[unknown.lowerBound].start
        listed.removeAll { $0.start < start }
        reach = listed.reductions(0) { max($0, $1.end) }
        unreadableStart = .failed("the files of \(path) before index \(start) cannot be read: \(error)")
    }

    /// Reads the newest of these files that can be read.
    private func loadLast(of files: ArraySlice<HistoryFile>) throws(StorageError) {
        for (skipped, file) in files.reversed().enumerated() {
            if try load(file) { return }
            if source.isRemote, skipped >= Self.maxSkippedAtEnd, let error = failures[file] { throw error }
        }
    }

    /// The state at an index; nil if no readable file has it. Segments are tried first, because they are smaller.
    package func position(at index: UInt64) throws(StorageError) -> HistoryPosition? {
        let covering = touching(index...index)
        for file in covering.filter({ !$0.isBase }) + covering.filter(\.isBase) where try load(file) {
            guard let item = segments[file] else { return bases[file]?.mark.position }
            if let mark = [item.header.start, item.header.end].first(where: { $0.index == index }) {
                return mark.position
            }
            do throws(StorageError) { return try item.open().position(at: index).position } catch {
                try source.requireWorking(for: file.prefix)
                failures[file] = error
            }
        }
        return nil
    }

    // MARK: Ranges

    /// The extent according to the names. Only the files at the ends of each window and at its first base snapshot are
    /// opened.
    ///
    /// - Parameter withTimes: False opens only the files at the very end. The other positions then have only an index.
    ///   A restore must work when the files before its base snapshot cannot be read.
    package func outline(withTimes: Bool = true) throws(StorageError) -> any HistoryExtent {
        if let whole { return whole }
        try checkOverlaps()
        search: while true {
            let known = failures.count
            var outline = Outline(path: path)
            func named(_ index: UInt64) throws(StorageError) -> HistoryPosition? {
                if withTimes {
                    return try source.tolerating(prefix) { () throws(StorageError) in try position(at: index) }
                }
                return index == 0
                    ? StateMark.origin.position : HistoryPosition(index: index, time: 0, revision: 0, keysIndex: 0)
            }
            for (number, run) in runs.reversed().enumerated() {
                guard let end = number == 0 ? try position(at: run.end) : try named(run.end) else {
                    try loadLast(of: run.files)
                    continue search
                }
                guard let start = run.start == run.end ? end : try named(run.start) else {
                    try loadFirst(of: run.files)
                    continue search
                }
                outline.windows.insert(RetainedWindow(start: start, end: end), at: 0)
                guard let index = start == StateMark.origin.position ? 0 : run.files.first(where: \.isBase)?.start,
                    let first = index == run.end ? end : try named(index)
                else { continue }
                outline.restorable.insert(RetainedWindow(start: first, end: end), at: 0)
            }
            outline.timeline = timeline
            outline.baseFiles = listed.filter(\.isBase)
            outline.unreadable = unreadable(among: listed)
            guard failures.count == known else { continue }
            try requireOneTimeline()
            if failures.count == known { return outline }
        }
    }

    /// A command such as `cp %p DIR/` puts all timelines into one directory, where the highest index may be that of an
    /// old cluster.
    private func requireOneTimeline() throws(StorageError) {
        guard Archive.timeline(of: path) == nil else { return }
        var members = Set<MemberID>()
        for file in files.reversed() where !file.isBase && members.insert(file.member).inserted { _ = try load(file) }
        for file in runs.compactMap(\.files.first) {
            _ = try source.tolerating(prefix) { () throws(StorageError) in try load(file) }
        }
        let found = segments.values.map { ($0.path, $0.header.timeline) } + bases.values.map { ($0.path, $0.timeline) }
        let named = found.filter { $0.1.number != Timeline.unassigned }.sorted { $0.0 < $1.0 }
        guard let first = named.first, let other = named.first(where: { $0.1 != first.1 }) else { return }
        throw .rejected(
            "\(other.0) belongs to timeline \(other.1), but \(first.0) to \(first.1); give each timeline a directory of its own, "
                + "and make --archive-command store the files as %f")
    }

    /// A member's segments overlap after a crash, but also if an old copy of its directory has continued the timeline
    /// differently. The highest index then need not be the newest state, so the last overlaps are checked.
    private func checkOverlaps() throws(StorageError) {
        let overlaps = SegmentOverlap.all(among: files.lazy.map { ArchiveListing.Entry(file: $0) }).suffix(8)
        for overlap in overlaps {
            // The files may be old, and a restore then does without them.
            try source.tolerating(prefix) { () throws(StorageError) in
                guard try load(overlap.earlier.file), try load(overlap.later.file) else { return }
                _ = try open(overlap.index...overlap.index, withBases: false)
            }
        }
    }

    /// Opens the files that have a state in `range`, and checks that they form one history.
    ///
    /// - Parameter withBases: False leaves out the base snapshots that a segment reaches.
    package func open(
        _ range: ClosedRange<UInt64> = 0...UInt64.max, withBases: Bool = true, progress: ProgressReport? = nil
    )
        throws(StorageError) -> HistoryDirectory
    {
        if let whole { return whole }
        let touching = touching(range)
        do { return try open(touching, withBases: withBases, progress: progress) } catch {
            // The file that decides a vote may lie outside the range.
            guard let first = touching.first, touching.count < listed.count, Set(touching.map(\.member)).count >= 3
            else { throw error }
            let start = max(0, listed.partitioningIndex { $0.start >= first.start } - Self.maxVotingDistance)
            let end = listed.partitioningIndex { $0.start > range.upperBound } + Self.maxVotingDistance
            let wider = self.touching(listed[start].start...(end < listed.count ? listed[end].start : .max))
            return try open(wider, withBases: withBases, progress: progress)
        }
    }

    private func open(_ touching: [HistoryFile], withBases: Bool, progress: ProgressReport?) throws(StorageError)
        -> HistoryDirectory
    {
        source.expect(touching)
        var items = [SegmentCatalog.Item]()
        var snapshots = [BaseSnapshot]()
        for (number, file) in touching.enumerated() where !file.isBase {
            progress?("reading the archive", UInt64(number), UInt64(touching.count))
            if try load(file), let item = segments[file] { items.append(item) }
        }
        for file in touching where file.isBase {
            let isNeeded =
                withBases || !items.contains { $0.header.start.index <= file.end && file.end <= $0.header.end.index }
            if isNeeded, try load(file), let base = bases[file] { snapshots.append(base) }
        }
        let opened = try HistoryDirectory(
            archived: path, named: Archive.timeline(of: path), segments: items, bases: snapshots,
            unreadable: unreadable(among: touching))
        for file in opened.unreadable { failures[file.file] = file.error }
        return opened
    }

    /// Like `open`, but from the last base snapshot before the range. Without one, it includes the first one after the
    /// range.
    package func openFromBase(_ range: ClosedRange<UInt64>, progress: ProgressReport? = nil) throws(StorageError)
        -> HistoryDirectory
    {
        if let whole { return whole }
        var start = range.lowerBound
        var end = range.upperBound
        if let run = runs.last(where: { $0.start <= start }), start <= run.end {
            var base: UInt64?
            for file in run.files.reversed() where base == nil && file.isBase && file.start <= start {
                if try load(file) { base = file.start }
            }
            if base == nil, run.start > 0 {
                end = max(end, run.files.first { $0.isBase && $0.start > start }?.start ?? 0)
            }
            start = base ?? run.start
        }
        return try open(start...end, progress: progress)
    }

    // MARK: Moments

    /// A segment, and the one before it.
    private typealias Boundary = (before: SegmentHeader?, segment: SegmentHeader)

    /// The indexes whose files suffice to resolve a moment. It is found by bisection.
    package func range(around moment: Moment, in space: KeySpace) throws(StorageError) -> ClosedRange<UInt64> {
        guard whole == nil else { return 0...UInt64.max }
        switch moment {
        case .index(let index): return index...index
        case .time(.max): break
        case .revision(let revision):
            func isReached(_ header: SegmentHeader) -> Bool { header.end.position.revision(of: space) >= revision }
            if let found = try boundaries(of: isReached).first(where: { isReached($0.segment) }) {
                return Self.range(from: found, to: found)
            }
            return (files.last { !$0.isBase }?.end ?? 0)...UInt64.max
        case .time(let time):
            // The time of day is monotonic only between two steps, and a segment with a step has times of both sides.
            let found = try boundaries { [$0.latestTime > time ? 1 : 0, $0.hasClockSteps ? 1 : 0, $0.totalClockSteps] }
            guard let crossing = found.firstIndex(where: { $0.segment.latestTime > time }) else {
                return (files.last { !$0.isBase }?.end ?? 0)...UInt64.max
            }
            if found.contains(where: \.segment.hasClockSteps), let range = narrowRange(around: time) { return range }
            let horizon = Int128(found[crossing].segment.latestTime) + TimeSearch.maxDoubt
            let last =
                found.lastIndex { Int128(min($0.before?.latestTime ?? 0, $0.segment.minTime)) <= horizon } ?? crossing
            let doubtful = found[crossing...max(crossing, last)]
            // A step may reverse the one before it, which `TimeSearch` must then see too.
            let previous = found[..<crossing].last { $0.segment.hasClockSteps }
            let first = doubtful.contains { $0.segment.hasClockSteps } ? previous : nil
            let range = Self.range(from: first ?? found[crossing], to: found[max(crossing, last)])
            // If the clock has gone back for good, the time may lie after the last entry.
            return found.last?.segment.latestTime ?? 0 > time ? range : range.lowerBound...UInt64.max
        }
        return (try outline(withTimes: false).windows.last?.end.index ?? 0)...UInt64.max
    }

    /// Resolves a time with only the segments that the bisection has read, which include those with steps. A clock that
    /// once jumped over the time would otherwise have all files since then opened. Nil unless the files at the result
    /// lead to it again.
    private func narrowRange(around time: Int64) -> ClosedRange<UInt64>? {
        guard let sparse = try? RecordedHistory(listed.compactMap { segments[$0] }),
            let index = try? sparse.index(at: .time(time), in: .v3)
        else { return nil }
        let range = index...(index == sparse.windows.last?.end.index ? UInt64.max : index)
        return (try? open(range, withBases: false).history.index(at: .time(time), in: .v3)) == index ? range : nil
    }

    private static func range(from first: Boundary, to last: Boundary) -> ClosedRange<UInt64> {
        (first.before?.end.index ?? 0)...last.segment.end.index
    }

    /// The first segment, and those at which `key` changes. It is taken to be constant between two segments that agree
    /// on it.
    private func boundaries<Key: Equatable>(of key: (SegmentHeader) -> Key) throws(StorageError) -> [Boundary] {
        search: while true {
            var chain: [HistoryFile] = []
            for file in files where !file.isBase && file.end > chain.last?.end ?? 0 { chain.append(file) }
            guard !chain.isEmpty else { return [] }
            var found = [Boundary]()
            var pending = [(0, chain.count - 1)]
            while let (low, high) = pending.popLast() {
                guard let before = try header(of: chain[low]), let after = try header(of: chain[high]) else {
                    // Skips a series of unreadable files in one round.
                    if low == 0 {
                        try loadFirst(of: chain[...])
                    } else {
                        for file in chain[low...] where try load(file) { break }
                    }
                    try loadLast(of: chain[...high])
                    continue search
                }
                if found.isEmpty { found.append((nil, before)) }
                guard key(before) != key(after) else { continue }
                let middle = (low + high) / 2
                if middle == low { found.append((before, after)) } else { pending += [(middle, high), (low, middle)] }
            }
            return found
        }
    }
}

extension SegmentHeader {
    /// The time that orders it among the others. A segment that has only a new leader's empty entry has no time of its
    /// own, and takes that of the state at its end.
    var latestTime: Int64 { maxTime == 0 ? end.position.time : maxTime }
}
