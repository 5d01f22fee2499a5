import Codec
import History
import Raft
import Testing

@testable import Archiving
@testable import HistoryStore
@testable import StateStore

private let megabyte = 1 << 20

private func position(_ index: UInt64) -> HistoryPosition {
    HistoryPosition(index: index, time: 0, revision: 1, keysIndex: 0)
}

private func segment(
    _ start: UInt64, _ end: UInt64, at time: Int64 = 0, bytes: Int = 10, timeline: UInt32 = 7, isOpen: Bool = false
)
    -> HistoryItem
{
    let kind: HistoryFile.Kind =
        isOpen ? .openSegment(first: start + 1, attempt: 1) : .segment(first: start + 1, last: end)
    return HistoryItem(
        HistoryFile(kind, member: MemberID(1)), path: "log \(start)-\(end)",
        range: RetainedWindow(start: position(start), end: position(end)),
        timeline: timeline, bytes: bytes, writtenAt: MonotonicTime(time))
}

private func base(_ index: UInt64, bytes: Int = 10, timeline: UInt32 = 7) -> HistoryItem {
    HistoryItem(
        HistoryFile(.base(index: index), member: MemberID(1)), path: "base \(index)",
        range: RetainedWindow(start: position(index), end: position(index)), timeline: timeline, bytes: bytes,
        writtenAt: .zero)
}

private func contents(_ items: [HistoryItem], state: UInt64, timeline: UInt32 = 7) -> HistoryContents {
    var contents = HistoryContents()
    for item in items { contents.insert(item) }
    contents.update(state: position(state), timeline: timeline)
    return contents
}

private func budget(_ maxBytes: Int = 1000, free: Int? = nil) -> HistoryBudget {
    HistoryBudget(maxBytes: maxBytes, freeBytes: free, historyBytes: 0)
}

@Suite("History: budget and retention")
struct RetentionPolicyTests {
    private func removals(
        _ contents: HistoryContents, _ limit: HistoryBudget = budget(), now: Int64 = 0,
        shipping: HistoryContents.Shipping = .done
    ) -> [String] {
        contents.removals(limit, retention: 100, now: MonotonicTime(now)) { _ in shipping }.map(\.path)
    }

    @Test("The history gets a quarter of the space that would be free without it, and leaves 16 MiB")
    func budgetIsShareOfSpace() {
        func allowed(free: Int, history: Int = 0, needed: Int = 0) -> Int {
            HistoryBudget(
                maxBytes: 100 * megabyte, freeBytes: free * megabyte, historyBytes: history * megabyte,
                neededBytes: needed * megabyte
            ).allowedBytes / megabyte
        }
        #expect(allowed(free: 1000) == 100)
        #expect(allowed(free: 200) == 50 && allowed(free: 150, history: 50) == 50)
        #expect(allowed(free: 18) == 2 && allowed(free: 10, history: 6) == 0 && allowed(free: 0) == 0)
        #expect(allowed(free: 150, history: 50, needed: 190) == 10)
        #expect(allowed(free: 150, history: 50, needed: 210) == 50, "removing the history would not help")
        #expect(HistoryBudget.defaultMaxBytes(volumeBytes: 1000) == 100)
        #expect(HistoryBudget.defaultMaxBytes(volumeBytes: 1 << 40) == 16 << 30)
    }

    @Test("A segment is closed early enough for the retention and for the archive interval")
    func segmentSpanFollowsSettings() {
        var settings = HistorySettings()
        #expect(settings.segmentSpan == 3600 * HistorySettings.second)
        settings.archiveCommand = "true"
        #expect(settings.segmentSpan == 44 * HistorySettings.second)
        settings.archiveInterval = HistorySettings.second
        #expect(settings.segmentSpan == HistorySettings.second / 4)
    }

    @Test("Segments expire oldest first, and a base goes with the segment that follows it")
    func baseGoesWithFollowingSegment() {
        let history = contents(
            [base(10), segment(10, 20, at: 0), base(20), segment(20, 30, at: 50), base(30)], state: 30)
        #expect(removals(history, now: 99) == [])
        #expect(removals(history, now: 100) == ["log 10-20", "base 10"])
        #expect(
            removals(history, now: 150) == ["log 10-20", "base 10", "log 20-30", "base 20"], "the present state stays")
    }

    @Test("The log after the last base expires only once a newer base exists, but yields to the budget")
    func lastBaseAwaitsItsSuccessor() {
        func removals(_ items: [HistoryItem], _ limit: HistoryBudget = budget()) -> [String] {
            contents(items, state: 30).removals(limit, retention: 100, awaitsBase: true, now: MonotonicTime(1000)) {
                _ in .done
            }.map(\.path)
        }
        let log = [segment(0, 10), segment(10, 20), segment(20, 30)]
        #expect(removals(log) == [])
        #expect(removals(log + [base(15)]) == ["log 0-10"])
        #expect(removals(log + [base(15), base(30)]) == ["log 0-10", "log 10-20", "base 15", "log 20-30"])
        #expect(removals([base(15)]) == [] && removals([base(15), base(30)]) == ["base 15"], "after a gap")
        #expect(removals(log, budget(20)) == ["log 0-10"])
        #expect(
            removals([segment(0, 10), segment(20, 30)]) == ["log 0-10", "log 20-30"],
            "the state cannot be rebuilt anyway")
    }

    @Test("An archive needs a base if only segments that it will not receive lead to the present")
    func archiveNeedsBaseDespiteReappliedSegments() {
        var progress = ArchiveProgress()
        for item in [segment(0, 10), segment(15, 20)] { progress.add(item, wallTime: 1) }
        let filled = contents([segment(0, 10), segment(10, 18), segment(15, 20)], state: 20)
        #expect(progress.needsBase(filled, staged: nil, wallTime: 1))
        let renumbered = contents([segment(0, 20, timeline: 8), segment(20, 30, timeline: 8)], state: 30, timeline: 8)
        #expect(progress.needsBase(renumbered, staged: nil, wallTime: 1))
        progress.add(base(12), wallTime: 1)
        #expect(
            !progress.needsBase(contents([segment(15, 20)], state: 12), staged: nil, wallTime: 1),
            "it would be the same base")
    }

    @Test("Over the budget the oldest files go, but never the open segment")
    func oldestFilesGoOverBudget() {
        let history = contents(
            [base(10), segment(10, 20), segment(20, 30), base(30), segment(30, 40, isOpen: true)], state: 40)
        #expect(removals(history, budget(50)) == [])
        #expect(removals(history, budget(49)) == ["log 10-20", "base 10"])
        #expect(removals(history, budget(0)) == ["log 10-20", "base 10", "log 20-30", "base 30"])
    }

    @Test("An unarchived segment outlives the retention, and the budget only until it is overdue or the disk is short")
    func unarchivedSegmentsStayLonger() {
        let history = contents([segment(0, 10), segment(10, 20)], state: 20)
        #expect(removals(history, now: 1000, shipping: .overdue) == [])
        #expect(removals(history, budget(15), shipping: .due) == [])
        #expect(removals(history, budget(15), shipping: .overdue) == ["log 0-10"])
        let large = contents([segment(0, 10, bytes: 5 * megabyte), segment(10, 20)], state: 20)
        #expect(
            removals(large, budget(free: 0), shipping: .due) == ["log 0-10"], "removing the small one would not help")
    }

    @Test func historyGivesWayToOtherProgramsAfterADelayAndToItsMemberAtOnce() {
        var space = RecentSpace()
        func kept(free: Int, own: Int = 0, at seconds: Int64) -> Int {
            let free = free * megabyte
            let history = 100 * megabyte
            let taken = space.record(
                freeBytes: free, historyBytes: history, otherOwnBytes: own * megabyte,
                at: MonotonicTime(seconds * HistorySettings.second))
            return HistoryBudget(maxBytes: .max, freeBytes: free, historyBytes: history, recentlyTakenBytes: taken)
                .keptBytes
                / megabyte
        }
        #expect(kept(free: 0, at: 0) >= 100, "a start on a full disk")
        #expect(kept(free: 900, at: 10) == 250)
        #expect(kept(free: 0, at: 39) == 250)
        #expect(kept(free: 0, at: 40) == 25)
        #expect(kept(free: 900, at: 50) == 250)
        #expect(kept(free: 100, own: 800, at: 51) == 50)
    }

    @Test("A file time in the future counts as now")
    func futureTimeCountsAsNow() {
        let time = ArchiverTime(monotonic: MonotonicTime(500), wall: 9000)
        #expect([Int64.max, 8900, .min].map { time.monotonic(of: $0).nanoseconds } == [500, 400, -8500])
    }

    @Test("A base is needed without one in the newest window, and when the log after it is old or large")
    func baseIsNeededWhenMissingOrOld() {
        func needsBase(_ items: [HistoryItem], state: UInt64, now: Int64 = 0) -> Bool {
            contents(items, state: state).needsBase(of: 10, budget(), retention: 100, now: MonotonicTime(now))
        }
        #expect(!needsBase([], state: 0) && !needsBase([segment(0, 10), segment(5, 20)], state: 20))
        #expect(needsBase([], state: 10), "after a restore or an upgrade")
        #expect(needsBase([segment(0, 10), segment(15, 20)], state: 20), "after a gap")
        #expect(needsBase([base(5), segment(0, 10)], state: 20), "after a snapshot")
        #expect(!needsBase([segment(0, 10), segment(15, 20), base(17)], state: 20))
        #expect(
            !needsBase([base(10), segment(10, 20)], state: 20, now: 49)
                && needsBase([base(10), segment(10, 20)], state: 20, now: 50))
        #expect(needsBase([base(10), segment(10, 20, bytes: 500)], state: 20))
        #expect(!needsBase([segment(10, 20), base(20)], state: 20, now: 1000), "nothing has changed")
    }

    @Test("Files from before the first entry of a timeline are filed under that timeline")
    func unassignedFilesGetFollowingTimeline() {
        let early = [base(10, timeline: 0), segment(10, 12, timeline: 0)]
        #expect(contents(early, state: 12, timeline: 0).segments.map(\.timeline) == [0])
        let later = contents(
            early + [segment(12, 20, timeline: 8), segment(20, 30, timeline: 9)], state: 30, timeline: 9)
        #expect(later.segments.map(\.timeline) == [8, 8, 9] && later.bases.map(\.timeline) == [8])
    }

    @Test("An archive needs a base after a gap, on a new timeline, and once a day")
    func archiveNeedsBaseAfterGapOrFork() {
        var progress = ArchiveProgress()
        func needsBase(_ items: [HistoryItem], state: UInt64, timeline: UInt32 = 7, hours: Int64 = 1) -> Bool {
            progress.needsBase(
                contents(items, state: state, timeline: timeline), staged: nil,
                wallTime: hours * 3600 * HistorySettings.second)
        }
        #expect(!needsBase([segment(0, 10)], state: 10) && needsBase([segment(5, 10)], state: 10))
        progress.add(segment(0, 10), wallTime: 1)
        #expect(progress.isRestorable && !needsBase([], state: 10) && !needsBase([segment(10, 20)], state: 20))
        #expect(needsBase([], state: 10, hours: 25))
        #expect(needsBase([segment(15, 20)], state: 20) && !needsBase([segment(15, 20), base(15)], state: 20))
        #expect(needsBase([base(10), segment(10, 20, timeline: 8)], state: 20, timeline: 8))
        progress.add(segment(15, 20), wallTime: 1)
        #expect(!progress.isRestorable)
        progress.add(base(20), wallTime: 1)
        #expect(progress.isRestorable && !needsBase([], state: 20) && !needsBase([], state: 20, hours: 25))
    }
}
