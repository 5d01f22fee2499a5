import Codec
import History
import Raft
import TestSupport
import Testing

@testable import Archiving
@testable import HistoryStore
@testable import StateStore
@testable import StateTransfer
@testable import StorageFiles

extension RecordingMember {
    /// Unlike `run`, leaves the segments to the archiver.
    fileprivate func flush(upTo end: UInt64) throws {
        while applied < end { _ = try fixture.stateMachine.apply(model.entries[Int(applied)]) }
        try fixture.flush()
    }
}

/// A member with an archiver whose steps and work run only when the test says so.
private final class SteppedMember {
    private final class Queue {
        var work: [ArchiverWork] = []
    }

    let member: RecordingMember
    let archive: String
    let archiver: Archiver
    private let queue: Queue
    private var now: Int64 = 0
    /// The index at which the member catches up when it is asked to; nil while it has no leader.
    var clusterIndex: UInt64? = 0

    init(
        retention: Int64 = 24 * 3600 * HistorySettings.second, recordingFrom start: UInt64 = 0, id: UInt64 = 0xab,
        sharing shared: String? = nil, command: String? = nil, hasCaughtUp: Bool = true, logEnd: UInt64? = nil
    ) throws {
        let identity = Identity(member: MemberID(id), cluster: Logs.identity.cluster, origin: "test")
        let member = try RecordingMember(HistoryModel(seed: 1, count: 60), seed: 1, identity: identity)
        if start > 0 { try member.flush(upTo: start) }
        member.writer.endSegment()
        for name in FileOperations.names(in: member.directory.history) {
            try FileOperations.remove(member.directory.history + "/" + name)
        }
        _ = member.writer.takeProgress()
        var settings = HistorySettings(retention: retention)
        let archive = shared ?? member.directory.path + "/archive"
        let queue = Queue()
        settings.archiveDirectory = command == nil ? archive : nil
        settings.archiveCommand = command
        let host = ArchiverHost(
            start: { queue.work.append($0) },
            runCommand: { (path, name, _) throws(StorageError) in
                try FileOperations.makeDirectories(archive)
                try FileOperations.copy(path, to: archive + "/" + name)
            }, report: { _ in })
        self.member = member
        self.archive = archive
        self.queue = queue
        archiver = Archiver(
            member.directory, settings, writer: member.writer, logEnd: Index(logEnd ?? member.model.last),
            lock: StateFileLock(),
            host: host
        )
        if hasCaughtUp { archiver.mailbox.recordCaughtUp(at: start) }
    }

    /// Runs a step at the next second, and then the work that it started. Returns false if there was none.
    @discardableResult
    func step() -> Bool {
        now += HistorySettings.second
        if let clusterIndex, let request = archiver.mailbox.catchUpRequest {
            archiver.mailbox.answer(request, caughtUpAt: max(clusterIndex, member.applied))
        }
        archiver.step(at: ArchiverTime(monotonic: MonotonicTime(now), wall: now))
        let started = queue.work
        queue.work = []
        for work in started { work.run() }
        return !started.isEmpty
    }

    /// Applies the entries up to `end`, and archives them.
    func write(upTo end: UInt64) throws {
        try member.flush(upTo: end)
        member.writer.endSegment()
        // One step may only wait for the answer of the leader.
        for _ in 0..<100 where !step() && archiver.mailbox.catchUpRequest == nil { return }
        Issue.record("the archiver never finishes")
    }

    /// Makes the state say that its last entry forgets all earlier ones.
    func applyForgetting() -> Forgetting {
        var state = member.fixture.store.state
        state.forgetting = Forgetting(entry: member.applied, upTo: member.applied - 1)
        member.writer.handleStored(
            state, timeline: member.writer.progress.timeline, bytes: member.writer.progress.stateBytes)
        return state.forgetting
    }

    /// - Parameter index: Nil cuts the member off.
    func setLeader(at index: UInt64?) {
        clusterIndex = index
        archiver.setHasLeader(index != nil, at: MonotonicTime(now))
    }

    func run(seconds: Int) { for _ in 0..<seconds { step() } }

    /// Runs steps while the reports of `peer` arrive.
    func hear(_ peer: SteppedMember, seconds: Int = 3, status: StateStatus = .serving) {
        let report = StateReport(status: status, digests: [], archives: peer.archiver.mailbox.outgoing)
        for _ in 0..<seconds {
            archiver.mailbox.receive(report, from: peer.member.writer.identity.member)
            step()
        }
    }

    /// This member's files in the archive.
    var delivered: [HistoryFile] {
        FileOperations.names(in: archive).flatMap { [$0] + FileOperations.names(in: archive + "/" + $0) }
            .compactMap(HistoryFile.init(name:)).filter { $0.member == member.writer.identity.member }
    }

    var segmentEnds: [UInt64] { delivered.filter { !$0.isBase }.map(\.end) }

    func archived() throws -> HistoryDirectory {
        try ArchivedTimeline(#require(Archive(archive)?.directories.first)).open()
    }
}

@Suite("History: steps of the archiver")
struct ArchiverStepTests {
    @Test func archiverPausesWhileAnotherDirectoryIsInThePlaceOfItsOwn() throws {
        let old = try SteppedMember()
        let restored = try SteppedMember(id: 0xcd)
        try restored.member.flush(upTo: 5)
        try old.member.flush(upTo: 10)
        old.member.writer.endSegment()
        let path = old.member.directory.member
        let other = restored.member.directory.member
        try FileOperations.rename(path, to: path + ".old")
        try FileOperations.rename(other, to: path)
        let names = FileOperations.names(in: old.member.directory.history)
        for _ in 0..<3 { #expect(!old.step()) }
        #expect(old.delivered.isEmpty && FileOperations.names(in: old.member.directory.history) == names)

        try FileOperations.rename(path, to: other)
        try FileOperations.rename(path + ".old", to: path)
        try old.write(upTo: 20)
        #expect(old.delivered.contains { $0.end == 20 })
    }

    @Test func suspendedArchiverShipsNothingUntilItResumes() throws {
        let stepped = try SteppedMember()
        try stepped.write(upTo: 20)
        stepped.archiver.isSuspended = true
        try stepped.write(upTo: 40)
        #expect(try stepped.archived().windows.map(\.end.index) == [20])
        stepped.archiver.isSuspended = false
        try stepped.write(upTo: 60)
        #expect(try stepped.archived().windows.map { $0.start.index...$0.end.index } == [0...60])
    }

    @Test(arguments: [nil, "ship"])
    func returningMemberCatchesUpFirstAndGivesANewArchiveNothingForgotten(command: String?) throws {
        let stepped = try SteppedMember(command: command, hasCaughtUp: false)
        try stepped.write(upTo: 20)
        stepped.archiver.mailbox.recordCaughtUp(at: 30)
        stepped.run(seconds: 3)
        try stepped.member.flush(upTo: 30)
        let forgetting = stepped.applyForgetting()
        stepped.run(seconds: 3)
        #expect(stepped.delivered == [])
        stepped.archiver.forget(forgetting) { _ in }
        stepped.run(seconds: 10)
        try stepped.write(upTo: 40)
        #expect(try stepped.archived().restorable.map { $0.start.index...$0.end.index } == [30...40])
    }

    @Test func commandGetsNothingOfAForgetThatTheMemberMissed() throws {
        let stepped = try SteppedMember()
        let directory = stepped.member.directory
        let identity = Logs.identity
        func restart(logEnd: UInt64, caughtUpAt index: UInt64, _ forgetting: Forgetting?) -> Shipper {
            let host = ArchiverHost(start: { _ in }, runCommand: { _, _, _ in }, report: { _ in })
            let shipper = Shipper(
                ArchiveCommandStore(command: host.runCommand), HistorySettings(), directory: directory,
                identity: identity, mailbox: ArchiveMailbox(), host: host)
            shipper.load(logEnd: logEnd, at: .zero)
            shipper.update(caughtUpAt: index, stored: index, forgetting: forgetting, at: .zero)
            return shipper
        }
        let forgetting = Forgetting(entry: 30, upTo: 29)
        _ = restart(logEnd: 10, caughtUpAt: 10, nil)
        #expect(!restart(logEnd: 30, caughtUpAt: 40, forgetting).isWithholding)
        #expect(restart(logEnd: 20, caughtUpAt: 40, forgetting).isWithholding)
        #expect(restart(logEnd: 40, caughtUpAt: 40, forgetting).isWithholding)
    }

    @Test(arguments: [false, true])
    func forgetWaitsForAFailingArchiveAndSaysSo(leavesEmptyDirectory: Bool) throws {
        let stepped = try SteppedMember()
        try stepped.write(upTo: 10)
        try FileOperations.rename(stepped.archive, to: stepped.archive + ".away")
        if leavesEmptyDirectory { try FileOperations.makeDirectories(stepped.archive) }
        try stepped.member.flush(upTo: 20)
        var isDone = false
        stepped.archiver.forget(stepped.applyForgetting()) { isDone = $0 == nil }
        stepped.run(seconds: 100)
        #expect(!isDone && stepped.archiver.status.forgettingObstacle?.contains("--archive-dir") == true)
        try FileOperations.rename(stepped.archive + ".away", to: stepped.archive)
        stepped.run(seconds: 40)
        #expect(isDone && stepped.segmentEnds == [10, 20] && stepped.archiver.status.forgettingObstacle == nil)
    }

    @Test func emptiedArchiveGetsNothingOfAForgetThatTheMemberHasYetToApply() throws {
        let stepped = try SteppedMember()
        try stepped.write(upTo: 20)
        try FileOperations.removeTree(stepped.archive)
        try FileOperations.makeDirectories(stepped.archive)
        stepped.clusterIndex = nil
        stepped.run(seconds: 200)
        #expect(stepped.delivered == [] && stepped.archiver.status.destinations[0].outlook == .empty)
        stepped.clusterIndex = 30
        stepped.run(seconds: 5)
        try stepped.member.flush(upTo: 30)
        stepped.archiver.forget(stepped.applyForgetting()) { _ in }
        stepped.run(seconds: 200)
        #expect(stepped.delivered == [])
    }

    @Test func commandGetsWhatAMemberHadWhenItWasCutOffButNothingThatWasForgottenMeanwhile() throws {
        let stepped = try SteppedMember(command: "ship")
        try stepped.write(upTo: 10)
        stepped.archiver.handlePause()
        stepped.setLeader(at: nil)
        try stepped.member.flush(upTo: 15)
        stepped.member.writer.endSegment()
        stepped.run(seconds: 10)
        #expect(stepped.segmentEnds == [10, 15])
        stepped.setLeader(at: 30)
        try stepped.member.flush(upTo: 20)
        stepped.member.writer.endSegment()
        stepped.run(seconds: 5)
        try stepped.member.flush(upTo: 30)
        stepped.archiver.forget(stepped.applyForgetting()) { _ in }
        stepped.run(seconds: 10)
        #expect(stepped.segmentEnds == [10, 15])
    }

    @Test func commandGetsNothingOfAForgetDuringAPause() throws {
        let stepped = try SteppedMember(command: "ship")
        try stepped.write(upTo: 10)
        try stepped.member.flush(upTo: 20)
        stepped.member.writer.endSegment()
        stepped.clusterIndex = 30
        stepped.archiver.handlePause()
        stepped.run(seconds: 5)
        try stepped.member.flush(upTo: 30)
        var isDone = false
        stepped.archiver.forget(stepped.applyForgetting()) { isDone = $0 == nil }
        stepped.run(seconds: 10)
        #expect(isDone && stepped.segmentEnds == [10])
    }

    @Test(arguments: [(nil, false), (UInt64(60), false), (0, true)])
    func archiveThatIsAheadIsDisputedOnlyIfTheLeaderLacksItsEntries(clusterIndex: UInt64?, isDisputed: Bool) throws {
        let original = try SteppedMember()
        try original.write(upTo: 60)
        let behind = try SteppedMember(id: 0xcd, sharing: original.archive, logEnd: 20)
        behind.clusterIndex = clusterIndex
        try behind.member.flush(upTo: 20)
        behind.run(seconds: 200)
        let directory = try #require(Archive(original.archive)?.directories.first)
        #expect(FileOperations.names(in: directory).count { $0.hasPrefix("disputed.") } == (isDisputed ? 1 : 0))
    }

    @Test func baseThatWentBeneathTheMountPointIsArchivedAgain() throws {
        let stepped = try SteppedMember(recordingFrom: 30)
        stepped.run(seconds: 10)
        try #require(stepped.delivered.map(\.isBase) == [true])
        try FileOperations.rename(stepped.archive, to: stepped.archive + ".hidden")
        try FileOperations.makeDirectories(stepped.archive)
        try stepped.write(upTo: 40)
        #expect(try stepped.archived().restorable.map(\.end.index) == [40])
    }

    @Test func waitOfAnEntryIsNeverUnderstated() {
        var times = AppliedTimes()
        for index in 1...5000 { times.record(UInt64(index), at: MonotonicTime(Int64(index))) }
        #expect(
            times.wait(after: 0, at: MonotonicTime(6000)) == 5999
                && times.wait(after: 5000, at: MonotonicTime(6000)) == 0)
        #expect((3000..<4000).contains(times.wait(after: 2999, at: MonotonicTime(6000))))
    }

    @Test("An archive volume that is mounted again receives what went to the mount point meanwhile")
    func remountedArchiveHasNoGap() throws {
        let stepped = try SteppedMember()
        let archive = stepped.archive
        try stepped.write(upTo: 20)
        try FileOperations.rename(archive, to: archive + ".unmounted")
        try FileOperations.makeDirectories(archive)
        try stepped.write(upTo: 40)
        try FileOperations.rename(archive, to: archive + ".hidden")
        try FileOperations.rename(archive + ".unmounted", to: archive)
        try stepped.write(upTo: 60)
        #expect(try stepped.archived().restorable.map { $0.start.index...$0.end.index } == [0...60])
    }

    @Test("A base for the archive is made on the local disk, and the entries before it are archived with it")
    func baseIsStagedLocallyAndFollowsItsSegment() throws {
        let stepped = try SteppedMember(retention: 0, recordingFrom: 20)
        try stepped.member.flush(upTo: 40)
        try #require(stepped.step())
        #expect(FileOperations.names(in: stepped.member.directory.transfer).contains { $0.hasSuffix(".next") })
        for _ in 0..<20 { stepped.step() }
        #expect(try stepped.archived().windows.map { $0.start.index...$0.end.index } == [20...40])
        #expect(try stepped.archived().bases.map(\.mark.index) == [40])
        #expect(!FileOperations.names(in: stepped.member.directory.transfer).contains { $0.hasSuffix(".next") })
    }
}

@Suite("History: members that share an archive")
struct SharedArchiveTests {
    /// Both have archived the entries up to 10, and the second has closed a segment up to 25.
    private func makePair(_ command: String? = nil) throws -> (SteppedMember, SteppedMember) {
        let first = try SteppedMember(id: 1, command: command)
        let second = try SteppedMember(id: 2, sharing: first.archive, command: command)
        for member in [first, second] { try member.write(upTo: 10) }
        second.hear(first)
        try second.write(upTo: 25)
        return (first, second)
    }

    @Test func standbySkipsArchivedEntriesAndTakesOverFromSilentPeer() throws {
        let (first, second) = try makePair()
        try first.write(upTo: 20)
        second.hear(first)
        #expect(second.archiver.status.destinations[0].index == 10)
        try first.write(upTo: 30)
        second.hear(first)
        #expect(second.archiver.status.destinations[0].index == 25)
        try second.write(upTo: 40)
        #expect(second.segmentEnds == [10])
        for _ in 0..<12 { second.step() }
        #expect(second.segmentEnds == [10, 40])
        #expect(second.delivered.filter(\.isBase).map(\.end) == [])
        #expect(try second.archived().restorable.map { $0.start.index...$0.end.index } == [0...40])
    }

    @Test func everyMemberRunsTheSameCommandForEveryFile() throws {
        let (first, second) = try makePair("ship")
        try first.write(upTo: 50)
        second.hear(first)
        try second.write(upTo: 40)
        #expect(first.segmentEnds == [10, 50] && second.segmentEnds == [10, 25, 40])
    }

    @Test func standbyKeepsItsBaseSnapshotsToItself() throws {
        let retention = 48 * HistorySettings.second
        let first = try SteppedMember(id: 1)
        let second = try SteppedMember(retention: retention, id: 2, sharing: first.archive)
        for end: UInt64 in [10, 20] {
            try first.write(upTo: end)
            second.hear(first)
            try second.write(upTo: end)
        }
        second.hear(first, seconds: 60)
        #expect(second.archiver.status.baseIndex == 20 && second.archiver.status.destinations[0].lag == 0)
        #expect(second.delivered.map(\.end) == [10])
    }

    @Test func returningMemberBringsBackNothingThatWasPruned() throws {
        let away = try SteppedMember(id: 2)
        try away.write(upTo: 10)
        let other = try SteppedMember(recordingFrom: 30, id: 1, sharing: away.archive)
        try other.write(upTo: 45)
        let directory = try #require(Archive(away.archive)?.directories.first)
        for file in away.delivered { try FileOperations.remove(directory + "/" + file.name) }
        for end: UInt64 in [20, 40, 60] { try away.write(upTo: end) }
        #expect(try away.archived().windows.map { $0.start.index...$0.end.index } == [30...60])
    }

    @Test func archiveThatBeginsAfterAForgetAtTheSamePathGetsNoForgottenFile() throws {
        let other = try SteppedMember(recordingFrom: 30, id: 1)
        try other.write(upTo: 45)
        let away = try SteppedMember(id: 2, sharing: other.archive)
        try away.member.flush(upTo: 30)
        var isDone = false
        away.archiver.forget(away.applyForgetting()) { isDone = $0 == nil }
        away.run(seconds: 5)
        #expect(isDone && away.segmentEnds == [])
    }

    @Test func receiptForFileThatIsNotInTheDirectoryDoesNotCount() throws {
        let (first, second) = try makePair()
        try first.write(upTo: 30)
        let directory = try #require(Archive(first.archive)?.directories.first)
        for file in first.delivered { try FileOperations.remove(directory + "/" + file.name) }
        second.hear(first)
        try second.write(upTo: 40)
        #expect(second.segmentEnds == [10, 25, 40])
    }

    @Test(arguments: ["failing", "suspended", "diverged", "hanging", "gap"])
    func standbyArchivesWhatItsPeerCannot(fault: String) throws {
        let (first, second) = try makePair()
        try #require(second.segmentEnds == [10])
        first.archiver.isSuspended = fault == "suspended"
        if fault == "failing" {
            try FileOperations.makeDirectories(#require(Archive(first.archive)?.directories.first) + "/log-1.partial")
        } else if fault == "gap" {
            first.member.writer.setLimits(HistoryWriter.Limits(flushBytes: 0))
            try first.write(upTo: 11)
        }
        if fault != "hanging" { try first.write(upTo: 30) }
        second.hear(
            first, seconds: ["hanging", "gap"].contains(fault) ? 62 : 3,
            status: fault == "diverged" ? .outvoted : .serving)
        #expect(second.segmentEnds == [10, 25] && first.segmentEnds.first == 10)
    }

    @Test(arguments: [true, false])
    func stoppingOrForgettingStandbyDoesNotWait(isStopping: Bool) throws {
        let (first, second) = try makePair()
        if isStopping {
            second.archiver.beginShutdown()
        } else {
            second.archiver.forget(Forgetting(entry: 21, upTo: 20)) { _ in }
        }
        second.hear(first)
        #expect(second.segmentEnds == [10, 25] && first.segmentEnds == [10])
    }

    @Test func onlyTheFirstDeliveryListsTheDirectory() throws {
        let stepped = try SteppedMember()
        try stepped.write(upTo: 10)
        // A delivery that found this name would fail to compare it.
        let unreadable = HistoryFile(.segment(first: 11, last: 15), member: Logs.identity.member)
        try FileOperations.makeDirectories(
            #require(Archive(stepped.archive)?.directories.first) + "/" + unreadable.name)
        try stepped.write(upTo: 20)
        #expect(stepped.archiver.status.destinations[0].index == 20)
    }
}
