import Raft
import SQLite
import Synchronization

/// Records the entries of each flush, and what they changed, in the open segment of a history directory.
///
/// The segment is synced before the state database commits the same entries. After any crash the history therefore reaches at
/// least as far as the state, and replaying the log overlaps it. No error is passed on: the history gets a gap instead, and the
/// flush continues.
///
/// Thread-safe, but a call may wait for a flush, so the event loop must not make one. `@unchecked Sendable`: `lock` guards all
/// mutable state.
package final class HistoryWriter: @unchecked Sendable {
    package enum Event: Sendable {
        /// The entries from this index on are not recorded.
        case interrupted(at: UInt64, StorageError)
        /// Recording continues with this index.
        case resumed(at: UInt64)
    }

    package struct Limits: Equatable, Sendable {
        /// A segment of this size takes no further flush.
        package var segmentBytes: Int
        /// A flush whose rows are larger is not recorded.
        package var flushBytes: Int

        package init(segmentBytes: Int = 64 << 20, flushBytes: Int = .max) {
            (self.segmentBytes, self.flushBytes) = (segmentBytes, flushBytes)
        }
    }

    package let directory: String
    private let identity: Identity
    private let report: @Sendable (Event) -> Void
    private let lock = Mutex(())
    private var limits: Limits
    private var segment: SegmentWriter?
    /// The last flush that was handled. A flush is repeated while the disk is full.
    private var lastHandled: StateMark?
    private var isInterrupted = false

    /// Does no I/O.
    package init(
        directory: String, identity: Identity, limits: Limits = Limits(), report: @escaping @Sendable (Event) -> Void = { _ in }
    ) {
        (self.directory, self.identity, self.limits, self.report) = (directory, identity, limits, report)
    }

    package func setLimits(_ new: Limits) { lock.withLock { _ in limits = new } }

    /// The open segments of the directory, divided into the one that is being written and those that wait to be closed.
    package func openSegments() -> (current: HistoryFile?, ended: [HistoryFile]) {
        lock.withLock { _ in
            let files = HistoryFile.all(in: directory).filter(\.isOpen)
            let current = files.first { directory + "/" + $0.name == segment?.path }
            // Otherwise the following flushes would go to a file that somebody has removed.
            if current == nil { closeConnection() }
            return (current, files.filter { $0 != current })
        }
    }

    /// Stops writing to the current segment. The next flush starts a new one.
    package func endSegment() { lock.withLock { _ in closeConnection() } }

    private func closeConnection() {
        segment?.close()
        segment = nil
    }

    /// - Parameter stored: The state before the buffer, which `start` describes.
    func record(_ buffer: WriteBuffer, from start: StateMark, to end: StateMark, stored: StateReader) {
        let event = lock.withLock { _ -> Event? in
            guard end != lastHandled else { return nil }
            lastHandled = end
            let wasInterrupted = isInterrupted
            do throws(StorageError) {
                try appendToAnySegment(buffer, start, end, stored)
                isInterrupted = false
                return wasInterrupted ? .resumed(at: start.index + 1) : nil
            } catch {
                isInterrupted = true
                return wasInterrupted ? nil : .interrupted(at: start.index + 1, error)
            }
        }
        if let event { report(event) }
    }

    private func appendToAnySegment(_ buffer: WriteBuffer, _ start: StateMark, _ end: StateMark, _ stored: StateReader)
        throws(StorageError)
    {
        guard limits.flushBytes > 0 else { throw .diskFull("the history has no space left") }
        if let segment, segment.end == start, segment.bytes < limits.segmentBytes,
            segment.timeline == Timeline.unassigned || segment.timeline == buffer.timeline
        {
            // If another program holds a lock on the file, or has damaged it, a new segment still works.
            do { return try segment.append(buffer, end: end, stored: stored, maxBytes: limits.flushBytes) } catch {
                closeConnection()
                if case .diskFull = error { throw error }
            }
        }
        closeConnection()
        try FileOperations.makeDirectories(directory)
        let path = newPath(first: start.index + 1)
        do throws(StorageError) {
            let new = try SegmentWriter(path, identity: identity, start: start)
            segment = new
            try new.append(buffer, end: end, stored: stored, maxBytes: limits.flushBytes)
        } catch {
            closeConnection()
            for suffix in ["", "-journal"] { try? FileOperations.remove(path + suffix) }
            throw error
        }
    }

    private func newPath(first: UInt64) -> String {
        var attempt = 1
        while true {
            let path = directory + "/" + HistoryFile(.openSegment(first: first, attempt: attempt), member: identity.member).name
            if !FileOperations.exists(path), !FileOperations.exists(path + "-journal") { return path }
            attempt += 1
        }
    }

    /// Closes a segment that is no longer written: rolls back an unfinished transaction, indexes the keys, and gives the file its
    /// final name. It can be repeated after a crash.
    ///
    /// - Returns: The new name; nil if the segment was empty and has been removed.
    package static func close(_ file: HistoryFile, in directory: String) throws(StorageError) -> HistoryFile? {
        let path = directory + "/" + file.name
        let connection = try mapErrors { () throws(SQLiteError) in try Connection(path, as: .segmentWriter) }
        defer { connection.close() }
        guard let segment = try Segment(connection, file) else {
            connection.close()
            for suffix in ["", "-journal"] { try FileOperations.remove(path + suffix) }
            return nil
        }
        if !segment.hasKeyIndex { try mapErrors { () throws(SQLiteError) in try connection.execute(Segment.keyIndexSQL) } }
        connection.close()
        Failpoint.hit("history.before-rename")
        let closed = HistoryFile(.segment(first: file.start + 1, last: segment.header.end.index), member: file.member)
        try FileOperations.remove(path + "-journal")
        try FileOperations.rename(path, to: directory + "/" + closed.name)
        return closed
    }
}
