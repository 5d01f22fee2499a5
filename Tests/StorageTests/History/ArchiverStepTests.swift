import History
import Raft
import TestSupport
import Testing

@testable import Storage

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

    init(retention: Int64 = 24 * 3600 * HistorySettings.second, recordingFrom start: UInt64 = 0) throws {
        let member = try RecordingMember(HistoryModel(seed: 1, count: 60), seed: 1)
        if start > 0 { try member.flush(upTo: start) }
        member.writer.endSegment()
        for name in FileOperations.names(in: member.directory.history) {
            try FileOperations.remove(member.directory.history + "/" + name)
        }
        _ = member.writer.takeProgress()
        var settings = HistorySettings(retention: retention)
        let (archive, queue) = (member.directory.path + "/archive", Queue())
        settings.archiveDirectory = archive
        let host = ArchiverHost(start: { queue.work.append($0) }, runCommand: { _, _, _ in }, report: { _ in })
        (self.member, self.archive, self.queue) = (member, archive, queue)
        archiver = Archiver(
            member.directory, settings, writer: member.writer, logEnd: Index(member.model.last), lock: StateFileLock(), host: host
        )
    }

    /// Runs a step at the next second, and then the work that it started. Returns false if there was none.
    @discardableResult
    func step() -> Bool {
        now += HistorySettings.second
        archiver.step(at: ArchiverTime(monotonic: now, wall: now))
        let started = queue.work
        queue.work = []
        for work in started { work.run() }
        return !started.isEmpty
    }

    /// Applies the entries up to `end`, and archives them.
    func write(upTo end: UInt64) throws {
        try member.flush(upTo: end)
        member.writer.endSegment()
        for _ in 0..<100 where !step() { return }
        Issue.record("the archiver never finishes")
    }

    func archived() throws -> HistoryDirectory {
        try ArchivedTimeline(#require(Archive(archive)?.directories.first)).open()
    }
}

@Suite("History: steps of the archiver")
struct ArchiverStepTests {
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
