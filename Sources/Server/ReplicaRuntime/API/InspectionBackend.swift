import History
import HistoryStore
import StateStore
import StateTransfer
import StorageFiles

/// The replica's interface for queries of its history and its key sizes. Confined to one event loop.
package protocol InspectionBackend: AnyObject {
    /// Runs `work` on another thread, once everything that is applied now has been flushed or the flush has stalled.
    ///
    /// - Returns: A function that makes the work end early; nil if the replica has not started.
    func inspect(_ work: @escaping @Sendable (Inspection) -> Void) -> (@Sendable () -> Void)?

    var archiverStatus: ArchiverStatus { get }
}

/// A member's files, as one query sees them. Confined to the thread of that query.
package final class Inspection {
    private let worker: InspectionWorker
    private let flushed: HistoryPosition?
    private let cancellation: CancellationToken

    /// - Parameter flushed: The applied state when the query arrived; nil if it could not be flushed.
    init(_ worker: InspectionWorker, flushed: HistoryPosition?, cancellation: CancellationToken) {
        self.worker = worker
        self.flushed = flushed
        self.cancellation = cancellation
    }

    /// Reads the files of a member that is not running, for tests of the queries.
    package convenience init(of directory: DataDirectory, fail: @escaping @Sendable (StorageError) -> Never) {
        let worker = InspectionWorker(directory, isRecording: true, fileLock: StateFileLock(), fail: fail)
        let stored = try? Inspection(worker, flushed: nil, cancellation: CancellationToken()).current()
        self.init(worker, flushed: stored, cancellation: CancellationToken())
    }

    package var isRecording: Bool { worker.isRecording }
    /// Whether the files lack changes that were applied before the query, as on a full disk.
    package var isStale: Bool { flushed == nil }
    package var isCancelled: Bool { cancellation.isCancelled }

    /// - Returns: The windows, the state that they should reach, and the errors of the segments that are missing from
    ///   them.
    package func status() throws(HistoryError) -> (
        windows: [RetainedWindow], current: HistoryPosition, problems: [String]
    ) {
        let current = try current()
        let listing = worker.listSegments()
        return (try history(listing, current).windows, current, listing?.unreadable.map(\.error.description) ?? [])
    }

    package func position(at moment: Moment, in space: KeySpace) throws(HistoryError) -> HistoryPosition {
        try read { (history) throws(HistoryError) in try history.position(at: history.index(at: moment, in: space)) }
    }

    /// The v3 revision or the v2 index of the oldest state that the API still reveals. A v2 event has its previous node.
    package func oldestServedRevision(in space: KeySpace) throws(HistoryError) -> Int64 {
        try worker.readState { (reader) throws(StorageError) in
            let state: StateMetadata = try reader.runningState()
            if space == .v3 { return state.revisions.compacted }
            return Int64(clamping: try reader.oldestEvent() ?? state.keysIndex + 1) - 1
        }
    }

    package func isV3Unused() throws(HistoryError) -> Bool {
        try worker.readState { (reader) throws(StorageError) in try reader.runningState().revisions.change == 0 }
    }

    /// The place before the last `count` matching changes; or `start`, if they are fewer or the search is given up.
    package func start(
        ofLast count: Int, of keys: KeySelection, where isVisible: (([UInt8]) -> Bool)?, matching filter: ChangeFilter,
        after start: UInt64, upTo end: UInt64, shouldGiveUp: () -> Bool
    ) throws(HistoryError) -> ChangeCursor {
        try read { (history) throws(HistoryError) in
            history.isVisible = isVisible
            var found: Int = 0
            var cursor: ChangeCursor = ChangeCursor(after: start)
            try history.visitChangesBackwards(of: keys, after: start, upTo: end) { change, place in
                if filter.includes(change) { found += 1 }
                if found == count { cursor = place }
                return found < count && !shouldGiveUp()
            }
            return cursor
        }
    }

    /// See `RecordedHistory.changes`.
    package func changes(
        of keys: KeySelection, where isVisible: (([UInt8]) -> Bool)?, matching filter: ChangeFilter = ChangeFilter(),
        from start: ChangeCursor, upTo end: UInt64, limit: PageLimit, shouldPause: () -> Bool
    ) throws(HistoryError) -> (changes: [KeyChange], next: ChangeCursor) {
        try read { (history) throws(HistoryError) in
            history.isVisible = isVisible
            return try history.changes(
                of: keys, matching: filter, from: start, upTo: end, limit: limit, shouldPause: shouldPause)
        }
    }

    package func differences(
        of keys: KeySelection, where isVisible: (([UInt8]) -> Bool)?, after start: UInt64, upTo end: UInt64,
        limit: PageLimit
    ) throws(HistoryError) -> DifferencePage {
        try read { (history) throws(HistoryError) in
            history.isVisible = isVisible
            return try history.differences(of: keys, after: start, upTo: end, limit: limit)
        }
    }

    /// Returns the first page of the selected keys, and the state that it shows.
    package func keys(of keys: KeySelection, where isVisible: (([UInt8]) -> Bool)?, limit: PageLimit)
        throws(HistoryError) -> (page: KeyPage, position: HistoryPosition)
    {
        try worker.readState { (reader) throws(StorageError) in
            reader.connection.interrupt { [cancellation] in cancellation.isCancelled }
            return (
                try reader.keys(of: keys, where: isVisible, limit: limit), StateMark(try reader.runningState()).position
            )
        }
    }

    /// Visits the selected keys after `cursor`, except directories, with the sizes of their values, until `body`
    /// returns false. The result is not a snapshot.
    package func visitKeySizes(of keys: KeySelection, after cursor: [UInt8]?, _ body: (KeySize) -> Bool)
        throws(HistoryError)
    {
        var cursor = cursor
        repeat {
            guard !isCancelled else { throw .unreadable("the query was cancelled") }
            let page = try worker.readState { (reader) throws(StorageError) in
                // One key may have millions of revisions.
                reader.connection.interrupt { [cancellation] in cancellation.isCancelled }
                return try reader.keySizes(of: keys, after: cursor, count: 16384)
            }
            for size in page.sizes where !size.isDirectory && !body(size) { return }
            cursor = page.next
        } while cursor != nil
    }

    package func forgetStatus() throws(HistoryError) -> ForgetStatus {
        guard !isStale else {
            throw .unreadable("this member cannot write its latest changes; free some space on its disk")
        }
        var status = ForgetStatus()
        try worker.readState { (reader) throws(StorageError) in
            let state = try reader.runningState()
            status.applied = state.forgetting.entry
            status.compactedRevision = state.revisions.compacted
            status.oldestEvent = try reader.oldestKeyEvent()
        }
        guard let forgetter = worker.forgetter else { return status }
        let directory = DataDirectory(path: forgetter.directory)
        (status.finished, status.activity) = forgetter.status
        do throws(StorageError) {
            status.setAside = try directory.setAsidePaths()
            status.copies = try directory.foreignFiles()
        } catch { throw .unreadable(error.description) }
        if let path = forgetter.settings.archiveDirectory { status.copies.append("the archive \(path)") }
        if let remote = forgetter.settings.archiveRemote { status.copies.append("the archive \(remote)") }
        // The command itself may contain a password.
        if forgetter.settings.archiveCommand != nil {
            status.copies.append("the files that --archive-command has stored")
        }
        return status
    }

    private func current() throws(HistoryError) -> HistoryPosition {
        if let flushed { return flushed }
        return try worker.readState { (reader) throws(StorageError) in StateMark(try reader.runningState()).position }
    }

    private func history(_ listing: SegmentCatalog.Listing?, _ current: HistoryPosition) throws(HistoryError)
        -> RecordedHistory
    {
        do throws(StorageError) {
            if let failure = listing?.failure { throw failure }
            let history = try RecordedHistory(listing?.segments ?? [], current: listing == nil ? nil : current)
            history.isCancelled = { [cancellation] in cancellation.isCancelled }
            return history
        } catch { throw .unreadable(error.description) }
    }

    /// Tries twice, because retention may remove a segment between the listing and the read.
    private func read<Value>(_ body: (RecordedHistory) throws(HistoryError) -> Value) throws(HistoryError) -> Value {
        let current = try current()
        do throws(HistoryError) { return try body(try history(worker.listSegments(), current)) } catch {
            guard case .unreadable = error, !isCancelled else { throw error }
            return try body(try history(worker.listSegments(), current))
        }
    }
}
