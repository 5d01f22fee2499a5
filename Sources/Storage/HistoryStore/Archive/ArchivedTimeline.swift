import History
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
    }

    /// An element of `Archive.directories`.
    package let path: String
    package let directory: String
    /// The names that look like renamed segments or base snapshots.
    package private(set) var ignoredNames: [String] = []
    /// Ordered by `start`, including those that have failed to open.
    private(set) var listed: [HistoryFile] = []
    private let names: [String]
    let source: ArchiveSource
    private(set) var failures: [HistoryFile: StorageError] = [:]
    private var segments: [HistoryFile: SegmentCatalog.Item] = [:]
    private var bases: [HistoryFile: BaseSnapshot] = [:]
    private var timeline: Timeline?
    /// Set if names do not suffice: that of an open segment lacks its end, and a member renames its files at any time.
    private(set) var whole: HistoryDirectory?

    /// For the history of a member or a recorder, the notes on what it lacks of the latest state.
    package private(set) var freshnessNotices: [String] = []

    /// - Parameter path: A member's history directory may be given too.
    package init(_ path: String, source: ArchiveSource = ArchiveSource()) throws(StorageError) {
        let (directory, prefix) = Archive.locate(path)
        self.path = path
        self.directory = directory
        self.source = source
        timeline = Archive.timeline(of: path)
        // `history` itself may be a link to another disk, or the path a link to it.
        let owner = [path, FileOperations.resolved(path)].compactMap(Self.owner(ofHistory:)).first
        // Without a log beside it, a history is like any copy of one.
        let member = owner.flatMap { owner in
            FileSystem.simulated == nil && FileOperations.exists(owner.log) ? DirectorySource(owner) : nil
        }
        member?.requestFlush()
        names = try source.list(directory)
        let start = prefix?.description ?? ""
        var encoded: [(file: HistoryFile, name: String)] = []
        for name in names where name.hasPrefix(start) {
            if let file = HistoryFile(name: name) {
                if file.prefix == prefix { listed.append(file) }
            } else if !name.hasPrefix("."), name.contains(".db"),
                !["-journal", ".partial"].contains(where: name.hasSuffix)
            {
                ignoredNames.append(name)
                if let file = HistoryFile(extendedName: name), file.prefix == prefix { encoded.append((file, name)) }
            }
        }
        let present = Set(encoded.isEmpty ? [] : listed.map(\.decompressed))
        for (file, name) in encoded where !present.contains(file) {
            listed.append(file)
            failures[file] = .rejected(
                "\(directory)/\(name) cannot be read; decompress or decrypt it, or use --restore-command")
        }
        listed.sort { $0.start < $1.start }
        if let owner {
            whole = try HistoryDirectory(of: owner, cluster: nil)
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
        Set(names).subtracting((try? source.list(directory)) ?? names).contains { HistoryFile(name: $0) != nil }
    }

    /// `files`, divided at the gaps.
    private var runs: [(files: [HistoryFile], start: UInt64, end: UInt64)] {
        var runs: [(files: [HistoryFile], start: UInt64, end: UInt64)] = []
        for file in files {
            if runs.last.map({ $0.end < file.start }) ?? true { runs.append(([], file.start, file.end)) }
            let last = runs.count - 1
            runs[last].files.append(file)
            runs[last].end = max(runs[last].end, file.end)
        }
        return runs
    }

    private func unreadable(among files: [HistoryFile]) -> [HistoryDirectory.UnreadableFile] {
        files.compactMap { file in failures[file].map { HistoryDirectory.UnreadableFile(file: file, error: $0) } }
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

    /// The state at an index; nil if no readable file has it. Segments are tried first, because they are smaller.
    package func position(at index: UInt64) throws(StorageError) -> HistoryPosition? {
        let covering = listed.filter { $0.start <= index && index <= $0.end }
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
    package func outline() throws(StorageError) -> any HistoryExtent {
        if let whole { return whole }
        try checkOverlaps()
        while true {
            let known = failures.count
            var outline = Outline(path: path)
            for run in runs {
                guard let start = try position(at: run.start), let end = try position(at: run.end) else {
                    // Skips all unreadable files at both ends in one round.
                    for file in run.files where try load(file) { break }
                    for file in run.files.reversed() where try load(file) { break }
                    continue
                }
                outline.windows.append(RetainedWindow(start: start, end: end))
                guard let index = start == StateMark.origin.position ? 0 : run.files.first(where: \.isBase)?.start,
                    let first = try position(at: index)
                else { continue }
                outline.restorable.append(RetainedWindow(start: first, end: end))
            }
            outline.timeline = timeline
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
        var ends = [MemberID: UInt64]()
        var overlaps = [UInt64]()
        for file in files where !file.isBase {
            let end = ends[file.member] ?? 0
            if file.start < end { overlaps.append(min(end, file.end)) }
            ends[file.member] = max(end, file.end)
        }
        for index in overlaps.suffix(8) { _ = try open(index...index, withBases: false) }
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
        let touching = listed.filter { $0.start <= range.upperBound && $0.end >= range.lowerBound }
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
        do {
            let opened = try HistoryDirectory(
                archived: path, segments: items, bases: snapshots, unreadable: unreadable(among: touching))
            for file in opened.unreadable { failures[file.file] = file.error }
            return opened
        } catch {
            // The file that decides a vote may lie outside the range.
            guard touching.count < listed.count, Set(touching.map(\.member)).count >= 3 else { throw error }
            return try open(withBases: withBases, progress: progress)
        }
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
            let found = try boundaries { [$0.maxTime > time ? 1 : 0, $0.hasClockSteps ? 1 : 0, $0.totalClockSteps] }
            guard let crossing = found.firstIndex(where: { $0.segment.maxTime > time }) else {
                return (files.last { !$0.isBase }?.end ?? 0)...UInt64.max
            }
            if found.contains(where: \.segment.hasClockSteps), let range = narrowRange(around: time) { return range }
            let horizon = Int128(found[crossing].segment.maxTime) + TimeSearch.maxDoubt
            let last =
                found.lastIndex { Int128(min($0.before?.maxTime ?? 0, $0.segment.minTime)) <= horizon } ?? crossing
            let doubtful = found[crossing...max(crossing, last)]
            // A step may reverse the one before it, which `TimeSearch` must then see too.
            let previous = found[..<crossing].last { $0.segment.hasClockSteps }
            let first = doubtful.contains { $0.segment.hasClockSteps } ? previous : nil
            let range = Self.range(from: first ?? found[crossing], to: found[max(crossing, last)])
            // If the clock has gone back for good, the time may lie after the last entry.
            return found.last?.segment.maxTime ?? 0 > time ? range : range.lowerBound...UInt64.max
        }
        return (try outline().windows.last?.end.index ?? 0)...UInt64.max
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
                    for file in chain[low...] where try header(of: file) != nil { break }
                    for file in chain[...high].reversed() where try header(of: file) != nil { break }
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
