import Codec
import History
import MVCC
import Members
import Raft
import RaftLog
import Repair
import StateStore
import StateTransfer
import StorageFiles
import TestSupport
import Testing

@testable import HistoryStore

@Suite("Recorded history against a model")
struct RecordingTests {
    private static let seeds = Soak.seeds(6, soak: 200)
    private static let entries = 500

    private func makeMember(_ seed: UInt64, hasGaps: Bool) throws -> RecordingMember {
        let member = try RecordingMember(
            HistoryModel(seed: seed, count: Self.entries), seed: seed, .init(hasGaps: hasGaps))
        try member.run(upTo: member.model.last)
        return member
    }

    @Test func differencesLoadOneKeyBeyondTheBytesOfAPage() throws {
        let member = try makeMember(1, hasGaps: false)
        var largest = (limited: 0, all: 0)
        for part in try member.history().parts {
            func count(_ limit: PageLimit) throws -> Int {
                try part.segment.open().changedKeys(of: .all(.v3), after: part.start, upTo: part.end, limit: limit)
                    .count
            }
            largest = try (max(largest.limited, count(PageLimit(bytes: 1))), max(largest.all, count(PageLimit())))
        }
        #expect(largest.limited == 2 && largest.all > 2)
        extendLifetime(member)
    }

    @Test func modelProducesEveryActionAndOutcome() {
        let steps = Self.seeds.prefix(6).flatMap { HistoryModel(seed: $0, count: Self.entries).steps }
        let changes = steps.flatMap(\.changes)
        #expect(Set(changes.map(\.action)) == Set(ChangeAction.allCases))
        #expect(Set(steps.map(\.outcome)) == [.applied, .comparisonFailed, .rejected, .denied])
        #expect(changes.contains { $0.space == .v3 && $0.action == .expire })
        #expect(changes.contains { $0.before?.isDirectory == true && $0.after != nil })
        #expect(steps.contains { $0.outcome == .comparisonFailed && !$0.changes.isEmpty })
        #expect(steps.contains { $0.changes.first?.space == .v2 && Set($0.changes.map(\.revision)).count > 1 })
        #expect(zip(steps, steps.dropFirst()).contains { $1.position.index > 0 && $1.position.time < $0.position.time })
    }

    @Test(arguments: seeds)
    func everyEntryAndChangeIsRecordedDespiteCrashes(seed: UInt64) throws {
        let member = try makeMember(seed, hasGaps: false)
        let model = member.model
        let history = try member.history()
        #expect(member.deferredRemovals > 0)
        #expect(history.windows == [RetainedWindow(start: model[0].position, end: model[model.last].position)])
        var entries: [RecordedEntry] = []
        try history.visitSegments(after: 0, upTo: model.last) { (segment, start, end) throws(StorageError) in
            entries += try segment.entries(after: start, upTo: end)
            return true
        }
        #expect(entries.map(\.entry) == model.entries)
        #expect(entries.map(\.outcome) == model.steps.dropFirst().map(\.outcome))
        let all = try KeySpace.allCases.flatMap { try history.changes(of: .all($0), after: 0, upTo: model.last) }
        let byIndex = Dictionary(grouping: all, by: \.index)
        for index in 1...model.last {
            let found = byIndex[index] ?? []
            try #require(found.canonical == model[index].changes, "index \(index)")
            #expect(found.map(\.ordinal) == Array(found.indices), "index \(index)")
        }
        for part in history.parts { try part.segment.open().verify() }
    }

    @Test(arguments: seeds)
    func queriesMatchTheModelWithinEachWindowAndFailAcrossGaps(seed: UInt64) throws {
        let member = try makeMember(seed, hasGaps: true)
        let model = member.model
        let history = try member.history()
        let windows = RecordingMember.windows(of: member.recorded)
        try #require(history.windows.map { $0.start.index...$0.end.index } == windows)
        var random = SeededGenerator(seed: seed)
        for selection in KeySelection.samples + KeySelection.samples {
            let window = random.pick(windows)
            let start = UInt64.random(in: window, using: &random)
            let end = UInt64.random(in: start...window.upperBound, using: &random)
            let changes = try history.changes(of: selection, after: start, upTo: end)
            #expect(changes.canonical == model.changes(of: selection, after: start, upTo: end))
            let limit = random.pick([PageLimit(items: 1), PageLimit(items: 3), PageLimit(bytes: 1000), PageLimit()])
            let differences = try history.allDifferences(of: selection, after: start, upTo: end, limit: limit)
            #expect(differences == model.differences(of: selection, after: start, upTo: end))
        }
        for (earlier, later) in zip(windows, windows.dropFirst()) {
            #expect(throws: HistoryError.notRetained(history.windows)) {
                try history.changes(of: .all(.v3), after: earlier.upperBound, upTo: later.lowerBound)
            }
        }
        for index in 0...model.last + 1 {
            let expected = windows.contains { $0.contains(index) } ? model[index].position : nil
            #expect((try? history.position(at: index)) == expected)
            #expect((try? history.index(at: .index(index), in: .v3)) == expected?.index)
        }
    }

    @Test(arguments: seeds.prefix(Soak.count(2, soak: 50)), [false, true])
    func revisionsAndTimesResolveToOneIndex(seed: UInt64, hasGaps: Bool) throws {
        let member = try makeMember(seed, hasGaps: hasGaps)
        let model = member.model
        let history = try member.history()
        let windows = RecordingMember.windows(of: member.recorded)
        let retained = windows.flatMap { $0 }
        for space in KeySpace.allCases {
            for revision in 0...model[model.last].position.revision(of: space) + 1 {
                // At the start of a window, only its own revision is known.
                let first = retained.first { model[$0].position.revision(of: space) >= revision }
                let isKnown = first.map {
                    member.recorded.contains($0) || model[$0].position.revision(of: space) == revision
                }
                #expect(
                    (try? history.index(at: .revision(revision), in: space)) == (isKnown == true ? first : nil),
                    "@\(revision)")
            }
        }
        var times = [Int64.max]
        for entry in model.entries where entry.index.value % 3 == 0 && entry.payload.time != 0 {
            times += [entry.payload.time - 1, entry.payload.time]
        }
        for time in times {
            let later = retained.first { model[$0].position.time > time }
            var expected = retained.last
            if let later { expected = member.recorded.contains(later) ? later - 1 : nil }
            let isBeforeFirstEntry = !retained.contains { $0 < later ?? .max && model[$0].position.time != 0 }
            if isBeforeFirstEntry, time < .max { expected = nil }
            #expect((try? history.index(at: .time(time), in: .v3)) == expected, "time \(time)")
        }
    }

    @Test func valueInABranchThatWasNotTakenCountsTowardsTheWriteBuffer() throws {
        let temporary = try TemporaryDirectory()
        let fixture = try StateFixture(temporary.file("tree"))
        fixture.stateMachine.isRecording = true
        let large = PutRequest(key: [1], value: Array(repeating: 7, count: 100_000))
        let txns = [
            Txn(success: [.put(PutRequest(key: [1], value: [1]))]),
            Txn(success: [.delete(DeleteRequest(KeyRange([1])))], failure: [.put(large)]),
        ]
        for (index, txn) in zip(UInt64(1)..., txns) {
            let payload = MVCCCodec.encode(.operation(.txn(txn)), time: 1, client: [], request: 0)
            _ = try fixture.stateMachine.apply(LogEntry(index: Index(index), term: 1, payload: payload))
        }
        #expect(fixture.stateMachine.revisions.current == 3)
        #expect(fixture.stateMachine.bufferedBytes > large.value.count)
        withExtendedLifetime(temporary) {}
    }

    @Test func segmentsOfAnotherHistoryAreRejected() throws {
        let members = try [1, 2].map { (seed: UInt64) in
            let member = try RecordingMember(HistoryModel(seed: seed, count: 40), seed: seed)
            try member.run(upTo: 40)
            return member
        }
        let segments = members.flatMap { SegmentCatalog(directory: $0.directory.history).list().segments }
        #expect(throws: StorageError.self) { try RecordedHistory(segments) }
        withExtendedLifetime(members) {}
    }

    @Test func segmentsOfMembersThatFlushDifferentlyFormOneHistory() throws {
        let model = HistoryModel(seed: 1, count: 300)
        let members = try [1, 2, 3].map { (seed: UInt64) in
            let member = try RecordingMember(model, seed: seed, .init(hasGaps: true))
            try member.run(upTo: model.last)
            return member
        }
        let history = try RecordedHistory(
            members.flatMap { SegmentCatalog(directory: $0.directory.history).list().segments })
        let windows = RecordingMember.windows(of: members.reduce([]) { $0.union($1.recorded) })
        try #require(history.windows.map { $0.start.index...$0.end.index } == windows)
        for (window, space) in windows.flatMap({ [($0, KeySpace.v2), ($0, .v3)] }) {
            let found = try history.changes(of: .all(space), after: window.lowerBound, upTo: window.upperBound)
            #expect(
                found.canonical == model.changes(of: .all(space), after: window.lowerBound, upTo: window.upperBound))
        }
        #expect(Set(members.map(\.fixture.stateMachine.timeline)).count == 1)
    }
}

@Suite("Timelines")
struct TimelineNumberTests {
    private let temporary: TemporaryDirectory

    init() throws { temporary = try TemporaryDirectory() }

    /// Applies entries to a state database, and returns the timeline number that it has after a restart.
    private func timeline(of path: String, after entries: [LogEntry]) throws -> UInt32 {
        let fixture = try StateFixture(path)
        for entry in entries { _ = try fixture.stateMachine.apply(entry) }
        try fixture.restart()
        try fixture.close()
        return fixture.stateMachine.timeline
    }

    @Test func firstEntryWithATimeDefinesTheTimeline() throws {
        let one = HistoryModel(seed: 1, count: 30).entries
        let other = HistoryModel(seed: 2, count: 30).entries
        let path = temporary.file("one")
        #expect(try timeline(of: path, after: [one[0]]) == Timeline.unassigned)
        let number = try timeline(of: path, after: Array(one[1..<10]))
        #expect(number > 1)
        #expect(try timeline(of: path, after: Array(one[10...])) == number)
        #expect(try timeline(of: temporary.file("same"), after: one) == number)
        #expect(try timeline(of: temporary.file("other"), after: other) != number)
    }

    @Test func restoreStartsANewTimeline() throws {
        let old = try timeline(of: temporary.file("old"), after: Logs.entries(1...5))
        try PreparedCopy(.base, of: temporary.file("old"), identity: Logs.identity, at: temporary.file("backup")).save()
        let directory = DataDirectory(path: temporary.file("new"))
        try FileOperations.makeDirectories(directory.member)
        let members = [Member(id: Logs.identity.member, peerURLs: ["http://a:2380"])]
        _ = try BackupFile.unpack(temporary.file("backup"), to: directory.stateDatabase)
        _ = try ClusterStart.detach(directory.stateDatabase, from: "backup")
        try ClusterStart(identity: Logs.identity, members: members).write(in: directory, log: directory.log)
        let new = try timeline(of: directory.stateDatabase, after: [Logs.entry(6, term: 2)])
        #expect(new != old && new > 1)
    }

    @Test func forcedNewClusterStartsANewTimelineInANewSegment() throws {
        let adds = [Logs.identity.member, MemberID(2)].enumerated().map { offset, id in
            let payload = MembershipCodec.encode(
                .add(Member(id: id, peerURLs: ["http://h\(id):2380"])), time: 0, request: 0)
            return LogEntry(index: Index(UInt64(offset + 1)), term: 1, payload: payload)
        }
        let entries = adds + Logs.entries(3...5)
        try LogStore.create(
            temporary.file("log"), identity: Logs.identity, hardState: HardState(term: 1), entries: entries)
        let log = try LogStore(temporary.file("log"))
        let fixture = try StateFixture(temporary.file("tree"))
        fixture.stateMachine.isRecording = true
        fixture.store.history = HistoryWriter(directory: temporary.file("history"), identity: Logs.identity)
        for entry in entries { _ = try fixture.stateMachine.apply(entry) }
        try fixture.flush()
        let old = fixture.stateMachine.timeline
        _ = try log.removeOtherMembers(members: fixture.stateMachine.members, applied: 5, peerURLs: [])
        for entry in try log.entries(after: 5, limit: 10) + [Logs.entry(7, term: 3)] {
            _ = try fixture.stateMachine.apply(entry)
        }
        try fixture.flush()
        let new = fixture.stateMachine.timeline
        #expect(new != old && new > 1)
        #expect(
            SegmentCatalog(directory: temporary.file("history")).list().segments.map(\.header.timeline.number) == [
                old, new,
            ])
    }
}
