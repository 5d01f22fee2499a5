import Archiving
import History
import HistoryStore
import Raft
import Recovery
import StorageFiles
import TestSupport
import Testing

/// A compressed archive of 60 entries, one a second, with a segment for every two and a base snapshot for every ten.
private final class CompressedArchive {
    let scratch = TestDirectory()
    let log: ModelLog
    let path: String
    var fetched: [String] = []

    init(_ log: ModelLog = ModelLog()) throws {
        self.log = log
        path = try ArchivingMember(
            scratch("a"), log, segmentEnds: (1...30).map { 2 * $0 }, bases: [10, 20, 30, 40, 50]
        )
        .archive(to: scratch("archive"))
        for name in names {
            try Zstd.compress("\(path)/\(name)", to: "\(path)/\(name).zst")
            try FileOperations.remove("\(path)/\(name)")
        }
    }

    var names: [String] { FileOperations.names(in: path) }

    func remote(adding extra: [String] = []) -> ArchiveSource {
        ArchiveSource(
            RestoreCommandStore(names: (names + extra).map { $0 + ".age" }) { (name, target) throws(StorageError) in
                self.fetched.append(name)
                try FileOperations.copy(self.path + "/" + name, to: target)
            })
    }

    func replace(_ name: String, with plain: String) throws {
        try FileOperations.remove(path + name + ".zst")
        try Zstd.compress(plain, to: path + name + ".zst")
    }

    func expectRestore(_ plan: ArchiveRestore, gives index: Int) throws {
        _ = try plan.run(as: Restore(name: nil, peerURLs: nil, bump: 0), into: scratch("new"))
        #expect(try ModelLog.State(of: scratch("new")) == log.states[index])
        try FileOperations.removeTree(scratch("new"))
    }

    func pruning(seconds: Int64, now: Int = 60) throws -> ArchivePruning {
        try ArchivePruning(ArchivedTimeline(path), retention: seconds * HistorySettings.second, now: ModelLog.time(now))
    }
}

@Suite("Reading and pruning a compressed archive")
struct ArchiveLifeCycleTests {
    @Test func restoreFetchesOneBaseAndFewSegmentsOnce() throws {
        let archive = try CompressedArchive()
        for moment in [Moment.index(43), .time(ModelLog.time(43))] {
            archive.fetched = []
            try archive.expectRestore(ArchiveRestore("remote", source: archive.remote(), to: moment), gives: 43)
            #expect(
                archive.fetched.count { $0.hasPrefix("base") } == 1 && archive.fetched.count <= 11, "\(archive.fetched)"
            )
            #expect(Set(archive.fetched).count == archive.fetched.count)
        }
    }

    @Test func fileThatCannotBeFetchedIsNotTakenForTheEnd() throws {
        let archive = try CompressedArchive()
        for count: UInt64 in [1, 500] {
            archive.fetched = []
            let missing = (61..<61 + count).map { ArchivingMember.segment($0, $0).dropFirst() + ".zst" }.map {
                String($0)
            }
            #expect(
                failure { try ArchiveRestore("remote", source: archive.remote(adding: missing)) }.contains(
                    "cannot fetch"))
            #expect(archive.fetched.count < 20)
        }
    }

    @Test func temporaryFilesAreBounded() throws {
        let archive = try CompressedArchive()
        let source = ArchiveSource(scratchPrefix: archive.scratch("a/tmp"), maxSegmentBytes: 0)
        let history = try ArchivedTimeline(archive.path, source: source).open()
        let name = try #require(FileOperations.names(in: archive.scratch("a")).first { $0.hasPrefix("tmp") })
        #expect(FileOperations.names(in: archive.scratch("a/" + name)).count == 2)
        #expect(try HistoryReplay(history: history).run(into: archive.scratch("state")).replayed == 10)
    }

    @Test(
        arguments: [
            [:], [41: -30], [13: 500_000, 45: -500_000], [27: 3600], [15: -200_000, 37: 200_001], [5: 900, 7: -900],
            [3: 40, 9: -40, 30: 40],
        ] as [[Int: Int]])
    func bisectionResolvesTimesLikeAFullScan(steps: [Int: Int]) throws {
        let archive = try CompressedArchive(ModelLog(clockSteps: steps))
        let timeline = try ArchivedTimeline(archive.path)
        let whole = try timeline.open().history
        // Each search decompresses several files. Every third second falls on both entries of a segment in turn.
        let edges: [Int] = Array(steps.keys) + [0, 61]
        func isChosen(_ number: Int) -> Bool {
            Soak.isEnabled || number % 3 == 0 || edges.contains { abs($0 - number) <= 1 }
        }
        var times = Set<Int64>()
        for second in -1...62 where isChosen(second) { times.insert(ModelLog.time(second)) }
        for (offset, entry) in archive.log.entries.enumerated() where isChosen(offset + 1) {
            times.insert(entry.payload.time)
        }
        for time in times.sorted() {
            let part = try timeline.open(timeline.range(around: .time(time), in: .v3), withBases: false).history
            #expect(
                (try? part.index(at: .time(time), in: .v3)) == (try? whole.index(at: .time(time), in: .v3)), "\(time)")
        }
    }

    @Test func clockThatWasOnceAheadSpoilsNeitherRestoresNorPruning() throws {
        let archive = try CompressedArchive(ModelLog(clockSteps: [5: 30_000_000, 12: -30_000_000]))
        let timeline = try ArchivedTimeline(archive.path)
        #expect(try timeline.range(around: .time(ModelLog.time(43)), in: .v3) == 43...43)
        for index in [3, 8, 43] {
            try archive.expectRestore(ArchiveRestore(archive.path, to: .time(ModelLog.time(index))), gives: index)
        }
        #expect(try archive.pruning(seconds: 15).kept?.index == 30)
    }

    @Test func verificationSinceAMomentStartsAtTheBaseBeforeIt() throws {
        let archive = try CompressedArchive()
        try Files.write([1, 2, 3], to: archive.path + ArchivingMember.segment(23, 24) + ".zst")
        for since in [Moment.time(ModelLog.time(45)), .index(45)] {
            let verification = try RestoreVerification(archive.path, since: since)
            #expect(verification.problems == [] && verification.timelines.first?.replays.map(\.start.index) == [40])
            #expect(verification.notices.map { $0.contains("were not verified") } == [true], "\(verification.notices)")
        }
        #expect(
            try RestoreVerification(archive.path, since: .index(999)).timelines.first?.replays.map(\.start.index) == [
                50
            ])
        #expect(try RestoreVerification(archive.path, since: .index(27)).problems != [])
    }

    @Test func pruningKeepsTheWindowBesideAnotherPrunerAndARestore() throws {
        let archive = try CompressedArchive()
        let running = try ArchiveRestore(archive.path, to: .index(45))
        let short = try archive.pruning(seconds: 15)
        let long = try archive.pruning(seconds: 25)
        #expect(short.kept?.index == 30 && long.kept?.index == 20 && archive.names.count == 35)
        try short.removeFiles()
        #expect(failure { try long.removeFiles() }.contains("another pruner") && archive.names.count == 18)
        try archive.expectRestore(running, gives: 45)
        try archive.expectRestore(ArchiveRestore(archive.path, to: .index(30)), gives: 30)
        #expect(try RestoreVerification(archive.path).problems == [] && archive.pruning(seconds: 15).files == [])
    }

    @Test(arguments: [false, true]) func verificationBesideAPrunerReportsOnlyRealGaps(hasGap: Bool) throws {
        let archive = try CompressedArchive()
        var pruning: ArchivePruning? = try archive.pruning(seconds: 15)
        let verification = try RestoreVerification(archive.path) { _, done, _ in
            guard done >= 3, let pruner = pruning.take() else { return }
            try? pruner.removeFiles()
            if hasGap { try? FileOperations.remove(archive.path + ArchivingMember.segment(49, 50) + ".zst") }
        }
        #expect(verification.timelines.map(\.bases) == [3])
        #expect(
            verification.problems.map { $0.contains("has a gap") } == (hasGap ? [true] : []), "\(verification.problems)"
        )
    }

    @Test func interruptedPruningLeavesNoGapAndIsContinued() throws {
        let archive = try CompressedArchive()
        var files = try archive.pruning(seconds: 25).files
        try #require(files.count == 11)
        while !files.isEmpty {
            try FileOperations.remove(archive.path + "/" + files.removeFirst().name)
            #expect(
                try ArchivedTimeline(archive.path).outline().gaps == [] && archive.pruning(seconds: 25).files == files)
        }
    }

    @Test func wrongClocksDoNotShortenTheWindow() throws {
        let archive = try CompressedArchive(ModelLog(clockSteps: [55: 9_000_000]))
        #expect(try archive.pruning(seconds: 15, now: 99_000_000).kept?.index == 30)
        #expect(try archive.pruning(seconds: 15, now: 0).files == [])
    }

    @Test(arguments: [15, 2])
    func bootsWithAnOldClockExpireNothing(firstBoot: Int) throws {
        let old = 9_000_000
        let archive = try CompressedArchive(ModelLog(clockSteps: [firstBoot: -old, 26: old, 35: -old, 45: old]))
        #expect(try archive.pruning(seconds: 1000).files == [])
    }

    @Test func fileWithinTheRetentionStaysAlthoughALaterBaseIsOlder() throws {
        let archive = try CompressedArchive(ModelLog(clockSteps: [23: 30, 24: -30]))
        #expect(try archive.pruning(seconds: 15).kept?.index == 20)
    }

    @Test func fileOfUnknownAgeStopsPruningUnlessItIsCorrupt() throws {
        let archive = try CompressedArchive(ModelLog(clockSteps: [23: 30, 24: -30]))
        let young = ArchivingMember.segment(23, 24) + ".zst"
        let source = ArchiveSource(
            RestoreCommandStore(names: archive.names) { (name, target) throws(StorageError) in
                if young.hasSuffix(name) { throw .failed("Input/output error") }
                try FileOperations.copy(archive.path + "/" + name, to: target)
            })
        let timeline = try ArchivedTimeline(archive.path, source: source)
        let text = failure {
            try ArchivePruning(timeline, retention: 15 * HistorySettings.second, now: ModelLog.time(60))
        }
        #expect(text.contains("nothing was removed") && text.contains("Input/output error"), "\(text)")

        try Files.write([1, 2, 3], to: archive.path + young)
        #expect(try archive.pruning(seconds: 15).kept?.index == 30)
    }

    @Test func corruptOrForeignBaseStopsPruning() throws {
        let archive = try CompressedArchive()
        let name = ArchivingMember.base(30)
        let forked = try ArchivingMember(archive.scratch("b"), ModelLog(fork: 20)).directory.history + name
        let corrupt = archive.scratch("a/member/history") + name
        try ArchivingMember.corrupt(table: "revisions", of: corrupt)
        for file in [forked, corrupt] {
            try archive.replace(name, with: file)
            let text = failure { try archive.pruning(seconds: 15) }
            #expect(text.contains("nothing was removed") && text.contains(archive.path + name + ".zst"), "\(text)")
        }
        try archive.expectRestore(ArchiveRestore(archive.path, to: .index(35)), gives: 35)
    }

    @Test func partOfAnArchiveIsRejectedWithTheAdviceToMerge() throws {
        let archive = try CompressedArchive()
        try FileOperations.remove(archive.path + ArchivingMember.segment(57, 58) + ".zst")
        #expect(failure { try ArchiveRestore(archive.path) }.contains("copy the files of all hosts"))
    }

    @Test(arguments: [nil, 20] as [Int?])
    func overlapOfOneMemberStopsRestoreAndPruningOnlyIfItDiffers(fork: Int?) throws {
        let archive = try CompressedArchive()
        try ArchivingMember(archive.scratch("b"), ModelLog(fork: fork), segmentEnds: [18, 24], bases: [])
            .archive(to: archive.scratch("archive"))
        for text in [failure { try ArchiveRestore(archive.path) }, failure { try archive.pruning(seconds: 15) }] {
            #expect(fork == nil ? text.isEmpty : text.contains(ArchivingMember.segment(19, 24)), "\(text)")
        }
    }

    @Test func newerFilesWithLowerIndexesAreNotPruned() throws {
        let archive = try CompressedArchive()
        try archive.pruning(seconds: 15).removeFiles()
        try ArchivingMember(archive.scratch("b"), ModelLog(clockSteps: [5: 100]), segmentEnds: [10], bases: [])
            .archive(to: archive.scratch("archive"))
        #expect(failure { try archive.pruning(seconds: 15, now: 200) }.contains("index 10 is newer"))
    }

    @Test func timelinesWithoutNamesInOneDirectoryAreNeitherPrunedNorRestored() throws {
        let archive = try CompressedArchive()
        let mixed = archive.scratch("mixed")
        let name = ArchivingMember.segment(1, 10, member: 2)
        let other = try ArchivingMember(
            archive.scratch("b"), ModelLog(seed: 2), member: 2, segmentEnds: [10], bases: [])
        try FileOperations.rename(archive.path, to: mixed)
        try FileOperations.copy(other.directory.history + name, to: mixed + name)
        #expect(failure { try ArchiveRestore(mixed) }.contains(name))
        #expect(failure { try ArchivePruning(ArchivedTimeline(mixed), retention: 1, now: .max) }.contains(name))
    }

    @Test func timelineThatCannotBeFetchedIsExplainedAndDoesNotStopAnother() throws {
        let archive = try CompressedArchive()
        let timeline = try #require(Archive.timeline(of: archive.path))
        let old = Timeline(cluster: ClusterID(7), number: timeline.number)
        let source = ArchiveSource(
            RestoreCommandStore(names: archive.names.flatMap { ["\(timeline).\($0)", "\(old).\($0)"] }) {
                (name, target) throws(StorageError) in
                guard name.hasPrefix("\(timeline).") else { throw .failed("wrong key") }
                try FileOperations.copy("\(archive.path)/\(name.dropFirst(timeline.description.count + 1))", to: target)
            })
        let plan = try ArchiveRestore("remote", source: source, timeline: timeline.description)
        #expect(plan.notices.contains { $0.contains("wrong key") })
        try archive.expectRestore(plan, gives: 60)
    }

    @Test func gapInTheWindowKeepsTheStatesBeforeIt() throws {
        let archive = try CompressedArchive()
        try FileOperations.remove(archive.path + ArchivingMember.segment(47, 48) + ".zst")
        try archive.pruning(seconds: 15).removeFiles()
        #expect(
            try ArchivedTimeline(archive.path).open().restorable.map { $0.start.index...$0.end.index } == [
                30...46, 50...60,
            ])
    }
}
