import Codec
import History
import HistoryStore
import Raft
import StateStore
import StorageFiles

/// Keeps track of the files in `member/history`: closes ended segments, reads each file's header once, and removes
/// files.
struct HistoryInventory {
    /// A file that has yet to be closed or read.
    private struct Unread {
        var file: HistoryFile
        let foundAt: MonotonicTime
        /// Nil unless this process wrote the file.
        let createdAt: MonotonicTime?
        var notBefore = MonotonicTime.min
    }

    /// The directory is listed only to notice what other programs have removed.
    private static let listingInterval = 30 * HistorySettings.second
    /// Archiving waits for an unread file, so one that stays locked or unreadable is given up after this time.
    private static let maxWait = 60 * HistorySettings.second

    private let writer: HistoryWriter
    /// The last index of the Raft log when the process started.
    private let logEnd: UInt64
    private let report: (ArchiverEvent) -> Void
    private var ages: SegmentAges?
    private(set) var contents = HistoryContents()
    /// The segment that is being written.
    private(set) var open: HistoryItem?
    private(set) var failures: UInt64 = 0
    private var unread: [Unread] = []
    private var isListingFailing = false
    private var listedAt: MonotonicTime?

    init(_ writer: HistoryWriter, logEnd: UInt64, report: @escaping (ArchiverEvent) -> Void) {
        self.writer = writer
        self.logEnd = logEnd
        self.report = report
    }

    /// False while `contents` lacks a file, so that a gap in it may be none.
    var isComplete: Bool { unread.isEmpty && listedAt != nil }
    var bytes: Int { contents.bytes }

    /// Brings `contents` up to date, and returns the writer's progress as of that moment.
    mutating func update(at time: ArchiverTime, retention: Int64) -> HistoryWriter.Progress {
        let now = time.monotonic
        // Otherwise the following flushes would go to a file that another program has removed.
        let wasRemoved = open.map { !FileOperations.exists($0.path) } ?? false
        if wasRemoved { writer.endSegment() }
        let leftovers = listedAt == nil ? writer.endedSegments() : []
        let progress = writer.takeProgress()
        unread += leftovers.filter { !progress.ended.contains($0) }.map {
            Unread(file: $0, foundAt: now, createdAt: nil)
        }
        if wasRemoved || listedAt.map({ now - $0 >= Self.listingInterval }) ?? true { list(at: time) }
        unread += progress.ended.map {
            Unread(file: $0, foundAt: now, createdAt: $0 == open?.file ? open?.createdAt : now)
        }

        if ages == nil, listedAt != nil {
            let modified = unread.filter { !$0.file.isBase }.compactMap {
                FileOperations.modificationTime(path(of: $0.file))
            }
            ages = SegmentAges(modified: modified, now: time.wall, maxPause: retention / 24)
        }
        if let old = open?.file { contents.remove { $0 == old } }
        open = progress.open.map { header in
            HistoryItem(
                header, path: path(of: header.file), writtenAt: now,
                createdAt: header.file == open?.file ? open?.createdAt : now)
        }
        unread = unread.compactMap { read($0, at: time) }
        if let open { contents.insert(open) }
        contents.update(state: progress.state, timeline: progress.timeline)
        return progress
    }

    private func path(of file: HistoryFile) -> String { writer.directory + "/" + file.name }

    private mutating func list(at time: ArchiverTime) {
        let names: [String]
        do { names = try FileOperations.list(writer.directory) } catch {
            if !isListingFailing {
                failures += 1
                report(.failed(error))
            }
            isListingFailing = true
            return
        }
        listedAt = time.monotonic
        isListingFailing = false
        let files = names.compactMap(HistoryFile.init(name:)).filter { !$0.isOpen }
        let present = Set(files)
        let known = Set((contents.segments + contents.bases).map(\.file) + unread.map(\.file))
        contents.remove { !$0.isOpen && !present.contains($0) }
        unread += files.filter { !known.contains($0) }.map { Unread(file: $0, foundAt: time.monotonic, createdAt: nil) }
    }

    /// Adds the file to `contents` or sets it aside. Returns it if that must be tried again.
    private mutating func read(_ found: Unread, at time: ArchiverTime) -> Unread? {
        guard time.monotonic >= found.notBefore else { return found }
        var found = found
        guard !FileOperations.isAbsent(path(of: found.file)) else { return nil }
        // Closing changes the file, but does not make its entries younger.
        let modified = FileOperations.modificationTime(path(of: found.file))
        do throws(StorageError) {
            let wasOpen = found.file.isOpen
            if wasOpen {
                guard let closed = try HistoryWriter.close(found.file, in: writer.directory) else { return nil }
                found.file = closed
            }
            guard let (item, origin) = try readHeader(found, modified: modified, at: time) else { return nil }
            if origin != writer.identity.cluster {
                reject(found.file, because: "it belongs to cluster \(origin)")
            } else if found.createdAt == nil, item.end > max(logEnd, contents.state.index) {
                reject(found.file, because: "it is ahead of the Raft log, so the databases were replaced")
            } else {
                contents.insert(item)
                if wasOpen { report(.segmentClosed(item.file)) }
            }
        } catch {
            if !error.isCorruption, time.monotonic - found.foundAt < Self.maxWait {
                found.notBefore = time.monotonic + HistorySettings.second
                return found
            }
            reject(found.file, because: error.description)
        }
        return nil
    }

    private func readHeader(_ found: Unread, modified: Int64?, at time: ArchiverTime) throws(StorageError) -> (
        HistoryItem, ClusterID
    )? {
        if found.file.isBase {
            let base = try BaseSnapshot(found.file, in: writer.directory)
            let item = HistoryItem(
                found.file, path: base.path, range: RetainedWindow(start: base.mark.position, end: base.mark.position),
                timeline: base.timeline.number, bytes: FileOperations.size(base.path) ?? 0,
                writtenAt: time.monotonic(of: modified ?? base.mark.position.time))
            return (item, base.timeline.cluster)
        }
        guard let header = try Segment.open(found.file, in: writer.directory)?.header else { return nil }
        let age = found.createdAt == nil ? ages?.age(modified: modified) ?? 0 : 0
        let item = HistoryItem(
            header, path: path(of: found.file), writtenAt: found.foundAt - age, createdAt: found.createdAt)
        return (item, header.timeline.cluster)
    }

    /// Renames a file, so that it is neither read, archived nor removed: it may be the only copy of its entries.
    mutating func reject(_ file: HistoryFile, because reason: String) {
        contents.remove { $0 == file }
        failures += 1
        guard !FileOperations.isAbsent(path(of: file)) else { return }
        do { report(.setAside(path: try file.setAside(in: writer.directory), reason: reason)) } catch {
            report(.failed(error))
        }
    }

    mutating func add(base: HistoryItem) {
        assert(base.file.isBase && base.start == base.end, "history: both ends of a base snapshot are its state")
        contents.insert(base)
    }

    /// Removes what `HistoryContents.removals` selects, and returns it.
    mutating func applyRetention(
        _ budget: HistoryBudget, reservedBytes: Int, retention: Int64, awaitsBase: Bool, now: MonotonicTime,
        shipping: (HistoryItem) -> HistoryContents.Shipping
    ) -> [HistoryItem] {
        let isOverBudget = bytes + reservedBytes > budget.keptBytes
        // A base snapshot may belong to a segment that is still unread.
        let removed = contents.removals(
            budget, otherBytes: reservedBytes, retention: retention, awaitsBase: awaitsBase, now: now,
            shipping: shipping
        )
        .filter { isComplete || isOverBudget || !$0.file.isBase }
        precondition(!removed.contains { $0.file.isOpen }, "history: retention never removes an open segment")
        remove(removed)
        return removed
    }

    /// Returns the last error. A file that cannot be removed is found again by the next listing.
    @discardableResult
    mutating func remove(_ removed: [HistoryItem]) -> StorageError? {
        var failure: StorageError?
        for path in removed.map(\.path) {
            do { try FileOperations.remove(path) } catch { failure = error }
            Failpoint.hit("history.after-remove")
        }
        if let failure {
            failures += 1
            report(.failed(failure))
        }
        let files = Set(removed.map(\.file))
        if !files.isEmpty { contents.remove(where: files.contains) }
        return failure
    }
}

extension HistoryItem {
    fileprivate init(_ header: SegmentHeader, path: String, writtenAt: MonotonicTime, createdAt: MonotonicTime?) {
        self.init(
            header.file, path: path, range: RetainedWindow(start: header.start.position, end: header.end.position),
            timeline: header.timeline.number, bytes: FileOperations.size(path) ?? 0, writtenAt: writtenAt,
            createdAt: createdAt)
    }
}
