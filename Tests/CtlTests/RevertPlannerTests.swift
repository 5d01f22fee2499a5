import History
import Testing

@testable import WriteCtl

@Suite("Planning a revert")
struct RevertPlannerTests {
    private static let second: Int64 = 1_000_000_000
    private static let now = 1000 * second
    private static let until: UInt64 = 20
    private let directory = KeyState(value: [], created: 1, modified: 1, isDirectory: true)

    private func file(_ value: String, lease: Int64 = 0, ttl: Int64? = nil) -> KeyState {
        KeyState(
            value: Array(value.utf8), created: 1, modified: 2, lease: lease,
            expiration: ttl.map { Self.now + $0 * Self.second })
    }

    private func change(_ key: String = "/k", _ before: KeyState?, _ after: KeyState?, at index: UInt64 = 30)
        -> KeyChange
    {
        KeyChange(
            space: .v3, key: Array(key.utf8), index: index, revision: 5, time: 0, user: nil, client: [], action: .put,
            before: before, after: after)
    }

    private func plan(
        _ undone: [(key: String, before: KeyState?, after: KeyState?)], later: KeyChange? = nil,
        _ options: RevertPlanner.Options = .init(lastOverwritableIndex: until)
    ) -> [WriteStep] {
        var planner = RevertPlanner(options)
        let steps = undone.flatMap { key, before, after in
            let difference = KeyDifference(before: before, last: change(key, before, after, at: 10))
            return planner.add(difference, later: later, liveLeases: [1], now: Self.now)
        }
        return steps + planner.finish()
    }

    private func status(
        _ before: KeyState?, _ after: KeyState?, later: KeyChange? = nil,
        _ options: RevertPlanner.Options = .init(lastOverwritableIndex: until)
    ) -> WriteStatus? {
        plan([("/k", before, after)], later: later, options).first?.status
    }

    private func keys(_ steps: [WriteStep]) -> [String] { steps.map { String(decoding: $0.key, as: UTF8.self) } }

    @Test func deletionsChangesAndCreationsAreUndone() {
        let steps = plan([("/a", file("1"), nil), ("/b", file("1"), file("2")), ("/c", nil, file("2"))])
        #expect(steps.map(\.status) == [.planned, .planned, .planned])
        #expect(steps.map(\.current) == [nil, file("2"), file("2")])
        #expect(steps.map(\.target) == [file("1"), file("1"), nil])
    }

    @Test func changesThatCancelOutAreIgnoredEvenWithForce() {
        let later = change("/k", file("1"), file("3"))
        #expect(status(nil, nil) == nil)
        #expect(status(file("1"), file("1"), later: later, .init(lastOverwritableIndex: 40)) == nil)
    }

    @Test func laterChangeIsAConflictUnlessItMayBeOverwritten() {
        let later = change("/k", nil, file("3"))
        #expect(status(file("1"), nil, later: later) == .conflict)
        #expect(status(file("1"), nil, later: later, .init(lastOverwritableIndex: 29)) == .conflict)
        let forced = plan([("/k", file("1"), nil)], later: later, .init(lastOverwritableIndex: 30))
        #expect(forced.map(\.status) == [.planned] && forced.first?.current == file("3"))
    }

    @Test func secondRunRecognisesItsOwnWritesButNotOthers() {
        #expect(status(file("1"), nil, later: change("/k", nil, file("1"))) == .unchanged)
        #expect(status(nil, file("1"), later: change("/k", file("1"), nil)) == .unchanged)
        // Restored by the first run, then deleted again by another client.
        #expect(status(file("1"), nil, later: change("/k", file("1"), nil)) == .conflict)
    }

    @Test func deletedOnlyNeverTouchesAnExistingKey() {
        let options = RevertPlanner.Options(lastOverwritableIndex: 40, isDeletedOnly: true)
        #expect(status(file("1"), nil, options) == .planned)
        #expect(status(file("1"), file("2"), options) == nil)
        #expect(status(nil, file("2"), options) == nil)
        #expect(status(file("1"), nil, later: change("/k", nil, file("3")), options) == .conflict)
    }

    @Test func keyWhoseLeaseOrTTLEndedIsSkippedUnlessRequested() {
        let options = RevertPlanner.Options(lastOverwritableIndex: Self.until, restoresExpired: true)
        let both = RevertPlanner.Options(lastOverwritableIndex: Self.until, restoresExpired: true, changesLocks: true)
        for live in [file("1", lease: 1), file("1", ttl: 1)] {
            #expect(status(live, nil, options) == .lock)
            #expect(
                plan([("/k", live, nil)], both) == [WriteStep(key: Array("/k".utf8), current: nil, target: live)])
        }
        for ended in [file("1", lease: 2), file("1", ttl: 0)] {
            #expect(status(ended, nil) == .expired)
            let restored = WriteStep(key: Array("/k".utf8), current: nil, target: file("1"), losesExpiry: true)
            #expect(plan([("/k", ended, nil)], options) == [restored])
            #expect(status(ended, nil, later: change("/k", nil, file("1")), options) == .unchanged)
        }
    }

    private var forced: RevertPlanner.Options { .init(lastOverwritableIndex: Self.until, changesLocks: true) }

    @Test func keyThatMayBeALockIsWrittenOnlyWithForce() {
        let held = [file("2", lease: 3), file("2", ttl: 10)]
        let earlier = [nil, file("1"), file("1", lease: 1), file("1", ttl: 5)]
        for (before, after) in earlier.flatMap({ before in held.map { (before, $0) } }) {
            #expect(status(before, after) == .lock && status(before, after, forced) == .planned)
        }
        #expect(status(file("1", lease: 1), file("2", lease: 1)) == .planned)
        #expect(status(file("1", lease: 1), file("2")) == .planned)
        let restoring = RevertPlanner.Options(lastOverwritableIndex: Self.until, restoresExpired: true)
        #expect(status(file("1", lease: 2), file("2", lease: 3), restoring) == .lock)
    }

    @Test func directoryStaysWithTheLockThatItContains() {
        let steps = plan([("/a", nil, directory), ("/a/l", nil, file("1", ttl: 10)), ("/a/x", nil, file("1"))])
        #expect(keys(steps) == ["/a", "/a/l", "/a/x"] && steps.map(\.status) == [.lock, .lock, .planned])
    }

    @Test func keyInADirectoryWithATTLMayBeALock() {
        var lock = directory
        lock.expiration = Self.now + Self.second
        func difference(_ key: String, _ before: KeyState?, _ after: KeyState?) -> KeyDifference {
            KeyDifference(before: before, last: change(key, before, after, at: 10))
        }
        var lost = LostDirectories()
        lost.add(difference("/lock", nil, lock))
        var planner = RevertPlanner(.init(lastOverwritableIndex: Self.until), lost: lost)
        let steps = ["/lock/owner", "/locked"].flatMap {
            planner.add(difference($0, file("a"), file("b")), later: nil, liveLeases: [], now: Self.now)
        }
        #expect(steps.map(\.status) == [.lock, .planned])
    }

    @Test func refreshIsNotUndoneButAShortenedTTLIs() {
        #expect(status(file("1", ttl: 10), file("1", ttl: 60)) == nil)
        #expect(status(file("1", ttl: 60), file("1", ttl: 10), forced) == .planned)
        #expect(status(file("1"), file("1", ttl: 10), forced) == .planned)
        #expect(status(file("1", ttl: 60), nil, later: change("/k", nil, file("1", ttl: 59))) == .unchanged)
    }

    @Test func directoryIsRemovedAfterItsDescendantsAndCreatedBeforeThem() {
        // "/a-b" sorts between "/a" and "/a/x".
        let paths = ["/a", "/a-b", "/a-b/x", "/a/x", "/a/x/y", "/a0"]
        let states = [directory, directory, file("1"), directory, file("1"), file("1")]
        #expect(
            keys(plan(zip(paths, states).map { ($0, nil, $1) })) == ["/a-b/x", "/a-b", "/a/x/y", "/a/x", "/a", "/a0"])
        #expect(keys(plan(zip(paths, states).map { ($0, $1, nil) })) == paths)
        #expect(keys(plan([("/a", file("1"), directory), ("/a/x", nil, file("1"))])) == ["/a/x", "/a"])
    }

    @Test func contentsOfAnExpiredDirectoryAreSkipped() {
        var expired = directory
        expired.expiration = Self.now
        let steps = plan([
            ("/a", expired, nil), ("/a-b", file("1"), nil), ("/a/x", file("1"), nil), ("/b", file("1"), nil),
        ])
        #expect(steps.map(\.status) == [.expired, .planned, .expired, .planned])
    }

    @Test func interruptedReplacementOfAFileByADirectoryIsFinished() {
        #expect(status(directory, file("1"), later: change("/k", file("1"), nil)) == .planned)
        #expect(status(directory, file("1"), later: change("/k", file("2"), nil)) == .conflict)
    }

    @Test func batchesShrinkToWhatTheServerAcceptsAndKeepTheOrder() {
        var batcher = TransactionBatcher()
        let steps = (0..<1000).map { WriteStep(key: Array("/\($0)".utf8), current: nil, target: file("1")) }
        for step in steps { batcher.add(step) }
        #expect(batcher.next(isLast: false) == nil)
        var attempts = [Int]()
        var written = [WriteStep]()
        while let batch = batcher.next(isLast: true) {
            attempts.append(batch.count)
            if batch.count > 128 { batcher.handleTooManyOperations(in: batch) } else { written += batch }
        }
        #expect(attempts == [1000, 500, 250] + Array(repeating: 128, count: 7) + [104])
        #expect(written == steps)
    }

    @Test func fullBatchIsDueBeforeTheLastStep() {
        var batcher = TransactionBatcher()
        let large = KeyState(value: [UInt8](repeating: 0, count: 3 << 20), created: 1, modified: 1)
        for key in UInt8(1)...3 { batcher.add(WriteStep(key: [key], current: nil, target: large)) }
        #expect(batcher.next(isLast: false)?.map(\.key) == [[1], [2]])
        #expect(batcher.next(isLast: false) == nil)
        #expect(batcher.next(isLast: true)?.map(\.key) == [[3]])
    }
}
