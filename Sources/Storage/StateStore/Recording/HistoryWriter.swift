import History
import Raft
import StorageFiles
import Synchronization

/// Records the entries of each flush, and what they changed, in the open segment of a history directory.
///
/// The segment is synced before the state database commits the same entries. After any crash the history therefore
/// reaches at least as far as the state, and replaying the log overlaps it. No error is passed on: the history gets a
/// gap instead, and the flush continues.
///
/// Thread-safe, but a call may wait for a flush, so the event loop must not make one. `@unchecked Sendable`: `lock`
/// guards all variables.
package final class HistoryWriter: @unchecked Sendable {
    /// The result of the flushes so far, for the archiver.
    package struct Progress: Sendable {
        /// The state in `tree.db`, its timeline number and the size of its pages in use.
        package var state = StateMark.origin.position
        package var timeline = Timeline.unassigned
        package var stateBytes = 0
        package var forgetting = Forgetting()
        /// The segment that is being written.
        package var open: SegmentHeader?
        /// The segments that have ended since the last `takeProgress`.
        package var ended: [HistoryFile] = []
        /// The last index of the last flush and the error, if that flush was not recorded.
        package var unrecorded: (end: UInt64, error: StorageError)?
        package var isInterrupted: Bool { unrecorded != nil }
        /// How often recording has stopped; the first entry that it missed the last time, and why.
        package var interruptions: UInt64 = 0
        package var lastInterruption: (index: UInt64, error: StorageError)?
    }

    package struct Limits: Equatable, Sendable {
        /// Each segment repeats one previous value of every key that it changes, so larger segments repeat less.
        package static let maxSegmentBytes = 256 << 20

        /// A segment of this size takes no further flush.
        package var segmentBytes: Int
        /// A flush whose rows are larger is not recorded.
        package var flushBytes: Int

        package init(segmentBytes: Int = Limits.maxSegmentBytes, flushBytes: Int = .max) {
            self.segmentBytes = segmentBytes
            self.flushBytes = flushBytes
        }
    }

    package let directory: String
    package let identity: Identity
    private let lock = Mutex(())
    private var segment: (writer: SegmentWriter, file: HistoryFile, start: StateMark)?
    /// The last flush that was handled. A flush is repeated while the disk is full.
    private var lastHandled: StateMark?
    /// These have locks of their own, so that the archiver need not wait for a flush.
    private let limits: Mutex<Limits>
    private let shared = Mutex(Progress())

    /// Does no I/O.
    package init(directory: String, identity: Identity, limits: Limits = Limits()) {
        self.directory = directory
        self.identity = identity
        self.limits = Mutex(limits)
    }

    package func setLimits(_ new: Limits) { limits.withLock { $0 = new } }

    /// `Limits.flushBytes`.
    package var maxFlushBytes: Int { limits.withLock(\.flushBytes) }

    package var progress: Progress { shared.withLock { $0 } }

    package func takeProgress() -> Progress {
        shared.withLock { progress in
            defer { progress.ended = [] }
            return progress
        }
    }

    /// Lists the segments that wait to be closed, including those of earlier processes.
    package func endedSegments() -> [HistoryFile] {
        lock.withLock { _ in HistoryFile.all(in: directory).filter { $0.isOpen && $0 != segment?.file } }
    }

    /// Stops writing to the current segment. The next flush starts a new one.
    package func endSegment() { lock.withLock { _ in closeConnection() } }

    private func closeConnection() {
        segment?.writer.close()
        segment = nil
        shared.withLock { if let header = $0.open.take() { $0.ended.append(header.file) } }
    }

    /// Called when `tree.db` has been opened, and after each of its commits.
    func handleStored(_ state: StateMetadata, timeline: UInt32, bytes: Int) {
        shared.withLock {
            $0.state = StateMark(state).position
            $0.timeline = timeline
            $0.stateBytes = bytes
            $0.forgetting = state.forgetting
        }
    }

    /// - Parameter stored: The state before the buffer, which `start` describes.
    func record(_ buffer: WriteBuffer, from start: StateMark, to end: StateMark, stored: StateReader) {
        lock.withLock { _ in
            guard end != lastHandled else { return }
            lastHandled = end
            do throws(StorageError) {
                try appendToAnySegment(buffer, start, end, stored)
                let header = segment.map {
                    SegmentHeader(
                        file: $0.file, timeline: Timeline(cluster: identity.cluster, number: $0.writer.timeline),
                        start: $0.start,
                        end: end, maxTime: end.position.time)
                }
                shared.withLock {
                    $0.open = header
                    $0.unrecorded = nil
                }
            } catch {
                closeConnection()
                shared.withLock {
                    if !$0.isInterrupted {
                        $0.interruptions = $0.interruptions + 1
                        $0.lastInterruption = (start.index + 1, error)
                    }
                    $0.unrecorded = (end.index, error)
                }
            }
        }
    }

    private func appendToAnySegment(_ buffer: WriteBuffer, _ start: StateMark, _ end: StateMark, _ stored: StateReader)
        throws(StorageError)
    {
        let limits = limits.withLock { $0 }
        guard limits.flushBytes > 0 else { throw .diskFull("the history has no space left") }
        if let segment = segment?.writer, segment.end == start, segment.bytes < limits.segmentBytes,
            segment.isSuitable(for: buffer),
            segment.timeline == Timeline.unassigned || segment.timeline == buffer.timeline
        {
            // If another program holds a lock on the file, or has corrupted it, a new segment still works.
            do { return try segment.append(buffer, end: end, stored: stored, maxBytes: limits.flushBytes) } catch {
                closeConnection()
                if case .diskFull = error { throw error }
            }
        }
        closeConnection()
        try FileOperations.makeDurableDirectory(directory, withParents: false)
        let file = newFile(first: start.index + 1)
        let path = directory + "/" + file.name
        do throws(StorageError) {
            // An archive command such as `cp` gives its copy the same mode.
            try FileOperations.createPrivateFile(path)
            let new = try SegmentWriter(
                path, identity: identity, start: start, format: buffer.state.format,
                hasLargePages: SegmentWriter.needsLargePages(buffer))
            segment = (new, file, start)
            try new.append(buffer, end: end, stored: stored, maxBytes: limits.flushBytes)
        } catch {
            closeConnection()
            for suffix in ["", "-journal"] { try? FileOperations.remove(path + suffix) }
            throw error
        }
    }

    private func newFile(first: UInt64) -> HistoryFile {
        var attempt = 1
        while true {
            let file = HistoryFile(.openSegment(first: first, attempt: attempt), member: identity.member)
            let path = directory + "/" + file.name
            if !FileOperations.exists(path), !FileOperations.exists(path + "-journal") { return file }
            attempt += 1
        }
    }
}

/// The extent and origin of a segment.
package struct SegmentHeader: Equatable, Sendable {
    package let file: HistoryFile
    package let timeline: Timeline
    /// The states before the first entry and after the last one.
    package let start: StateMark
    package let end: StateMark
    /// The latest time of an entry, in nanoseconds since 1970 UTC.
    package let maxTime: Int64
    /// A lower bound of the times of the entries that have one.
    package var minTime: Int64
    package var hasClockSteps: Bool
    /// After the last entry. If two segments differ in it, the time of day was stepped between them.
    package var totalClockSteps: Int64

    package init(
        file: HistoryFile, timeline: Timeline, start: StateMark, end: StateMark, maxTime: Int64, minTime: Int64 = 0,
        hasClockSteps: Bool = true, totalClockSteps: Int64 = 0
    ) {
        self.file = file
        self.timeline = timeline
        self.start = start
        self.end = end
        self.maxTime = maxTime
        self.minTime = minTime
        self.hasClockSteps = hasClockSteps
        self.totalClockSteps = totalClockSteps
    }
}
