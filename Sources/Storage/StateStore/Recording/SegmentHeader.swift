import StorageFiles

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
        (self.file, self.timeline, self.start, self.end) = (file, timeline, start, end)
        (self.maxTime, self.minTime) = (maxTime, minTime)
        (self.hasClockSteps, self.totalClockSteps) = (hasClockSteps, totalClockSteps)
    }
}
