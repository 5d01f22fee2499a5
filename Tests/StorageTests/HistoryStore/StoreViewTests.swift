import Codec
import History
import HistoryStore
import MVCC
import Raft
import Recovery
import SQLite
import StateStore
import StateTransfer
import StorageFiles
import TestSupport
import Testing
import V2Store

@Suite("Past states of a directory, an archive and a backup")
struct StoreViewTests {
    private static let seeds = Soak.seeds(3, soak: 100)

    /// A stopped member whose last ten entries are committed, but only in the log.
    private func makeMember(_ seed: UInt64, _ faults: RecordingMember.Faults = .init()) throws -> RecordingMember {
        let member = try RecordingMember(HistoryModel(seed: seed, count: 160), seed: seed, faults)
        try member.run(upTo: member.model.last - 10)
        try member.stop()
        return member
    }

    private func expectStates(of view: StoreView, _ model: HistoryModel, at indexes: some Sequence<UInt64>) throws {
        for index in indexes {
            let partial = KeySelection.samples[2 + Int(index) % (KeySelection.samples.count - 2)]
            for selection in [.all(.v2), .all(.v3), partial] {
                try #require(
                    try view.keys(selection, at: index) == model.keys(selection, at: index), "\(selection) at \(index)")
            }
        }
    }

    @Test(arguments: Soak.seeds(1, soak: 100))
    func directoryHasTheStateAtEveryIndexAndIsNotModified(seed: UInt64) throws {
        let member = try makeMember(seed)
        func files() throws -> [[UInt8]] {
            let history = FileOperations.names(in: member.directory.history).map { member.directory.history + "/" + $0 }
            return try (history + [member.directory.log, member.directory.stateDatabase]).map(Files.read)
        }
        let model = member.model
        let before = try files()
        let view = try StoreView(member.directory.path)
        #expect(view.notices == [])
        #expect(try view.current() == model[model.last].position)
        try expectStates(of: view, model, at: 0...model.last)
        for space in KeySpace.allCases {
            let found = view.changes
            let expected = model.changes(of: .all(space), after: 0, upTo: model.last)
            #expect(try found.changes(of: .all(space), after: 0, upTo: model.last).canonical == expected)
            let middle = model.last / 2
            let activity = try view.activity(of: .all(space), between: [0, middle, middle, model.last])
            let early = expected.count { $0.index <= middle }
            let totals = activity.map { $0.written + $0.removed }
            #expect(totals == [early, 0, expected.count - early])
        }
        #expect(throws: HistoryError.notYet(model[model.last].position)) {
            try view.keys(.all(.v3), at: model.last + 1)
        }
        #expect(try files() == before)
    }

    @Test(arguments: seeds)
    func archiveHasEveryStateThatABaseReachesAndRejectsTheOthers(seed: UInt64) throws {
        let member = try makeMember(seed, .init(hasGaps: true, hasBases: true))
        let view = try StoreView(member.makeArchive())
        let anchored = RecordingMember.windows(of: member.recorded).filter {
            ([0] + member.bases).contains(where: $0.contains)
        }
        let readable = Set(anchored.joined()).union(member.bases)
        try expectStates(of: view, member.model, at: readable.sorted())
        for index in 0...member.model.last where !readable.contains(index) {
            #expect(throws: HistoryError.self) { try view.keys(.all(.v2), at: index) }
        }
    }

    @Test(arguments: ["missing", "garbage", "bad page"], [false, true])
    func historyTakesThePlaceOfACorruptStateDatabase(corruption: String, hasBase: Bool) throws {
        let member = try RecordingMember(HistoryModel(seed: 4, count: 160), seed: 4, .init(hasCrashes: false))
        let model = member.model
        let path = member.directory.stateDatabase
        try member.run(upTo: 60)
        if hasBase {
            try member.makeBase()
            member.writer.endSegment()
            for file in HistoryFile.all(in: member.directory.history) where !file.isBase {
                try FileOperations.remove(member.directory.history + "/" + file.name)
            }
        }
        try member.run(upTo: 150)
        try member.stop()
        var bytes = try Files.read(path)
        switch corruption {
        case "missing": try FileOperations.remove(path)
        case "garbage": try Files.write([UInt8](repeating: 7, count: 8192), to: path)
        default:
            let page = try #require(
                try Connection(path, as: .immutable).integer("SELECT rootpage FROM sqlite_schema WHERE name = 'nodes'"))
            bytes[Int(page) * 4096 - 100] ^= 1
            try Files.write(bytes, to: path)
        }
        let view = try StoreView(member.directory.path)
        #expect(try view.index(at: nil, in: .v2) == model.last)
        try expectStates(of: view, model, at: stride(from: 60, through: model.last, by: 10))
        #expect(view.notices.contains { $0.contains("tree.db") })
    }

    @Test func earlierStateIsNeverTakenForThePresent() throws {
        let member = try RecordingMember(HistoryModel(seed: 5, count: 80), seed: 5, .init(hasCrashes: false))
        try member.run(upTo: 50)
        member.fixture.store.history = nil
        try member.run(upTo: 80)
        try member.stop()
        try FileOperations.remove(member.directory.stateDatabase)
        let view = try StoreView(member.directory.path)
        for moment in [nil, Moment.time(.max - 1)] {
            #expect(throws: HistoryError.self) { try view.index(at: moment, in: .v3) }
        }
        try expectStates(of: view, member.model, at: [view.index(at: .index(50), in: .v3)])
    }

    @Test(arguments: ["none", "foreign", "truncated"])
    func keysAreServedWithoutAUsableHistory(history: String) throws {
        let member = try makeMember(6)
        let model = member.model
        let directory = member.directory.history
        for name in FileOperations.names(in: directory) {
            let bytes = try Files.read(directory + "/" + name)
            try FileOperations.remove(directory + "/" + name)
            if history == "truncated" { try Files.write(Array(bytes.prefix(5000)), to: directory + "/" + name) }
        }
        if history == "foreign" {
            let other = try makeMember(7)
            for name in FileOperations.names(in: other.directory.history) {
                try FileOperations.copy(other.directory.history + "/" + name, to: directory + "/" + name)
            }
        }
        let view = try StoreView(member.directory.path)
        #expect(view.notices.isEmpty == (history == "none"))
        try expectStates(of: view, model, at: member.flushed...model.last)
        #expect(throws: HistoryError.self) { try view.keys(.all(.v3), at: member.flushed - 1) }
    }

    @Test func viewOfARunningMemberSurvivesFlushesAndClosedSegments() throws {
        let member = try RecordingMember(HistoryModel(seed: 8, count: 160), seed: 8, .init(hasCrashes: false))
        let model = member.model
        _ = try member.directory.openForServing()
        try member.run(upTo: 80)
        try member.writeLog(upTo: 80)
        let reader = try DirectoryReader(member.directory)
        try member.run(upTo: 120)
        let store = try RecordedStore(member.directory, reader: .success(reader), progress: nil)
        try member.run(upTo: 160)
        member.writer.endSegment()
        try member.closeEndedSegments()
        func keys(at index: UInt64) throws -> [KeyAndState] {
            var found: [KeyAndState] = []
            try store.states.scan(.all(.v2), at: index, withValues: true) {
                found.append(KeyAndState(key: $0, state: $1))
                return .next
            }
            return found
        }
        #expect(store.lastIndex == 120)
        for index in [10, 80, 100, 120] as [UInt64] { #expect(try keys(at: index) == model.keys(.all(.v2), at: index)) }
        try FileOperations.remove(
            member.directory.history + "/" + HistoryFile.all(in: member.directory.history)[0].name)
        #expect(throws: HistoryError.self) { try keys(at: 0) }
    }

    @Test(arguments: seeds)
    func listingIsDepthFirstAtAnyMoment(seed: UInt64) throws {
        let member = try makeMember(seed)
        let view = try StoreView(member.directory.path)
        for index in stride(from: 20, through: member.model.last, by: 20) {
            let paths = member.model.keys(.all(.v2), at: index).map { TreePath(clean: $0.key) }
            for (recursive, hidden) in [(true, true), (true, false), (false, true), (false, false)] {
                func expected(in directory: TreePath) -> [TreePath] {
                    paths.filter { $0.parent == directory && (hidden || !$0.isHidden) }
                        .flatMap { [$0] + (recursive ? expected(in: $0) : []) }
                }
                var found: [TreePath] = []
                try view.visitTree([], at: index, recursive: recursive, hidden: hidden) { path, _ in
                    found.append(TreePath(clean: path))
                }
                #expect(found == expected(in: .root))
            }
        }
    }

    @Test(arguments: seeds)
    func backupHasItsLastStateAndItsUncompactedRevisions(seed: UInt64) throws {
        let member = try RecordingMember(HistoryModel(seed: seed, count: 120), seed: seed, .init(hasCrashes: false))
        let model = member.model
        try member.run(upTo: model.last)
        let view = try StoreView(member.makeBase())
        let revisions = try BackupRevisions(backup: member.makeBase())
        for space in KeySpace.allCases {
            #expect(try view.keys(.all(space), at: view.lastIndex) == model.keys(.all(space), at: model.last))
            #expect(throws: HistoryError.self) { try view.keys(.all(space), at: model.last - 1) }
        }
        for index in 0...model.last where model[index].position.revision >= revisions.compacted {
            var count = 0
            try revisions.forEachKey(at: model[index].position.revision) { _ in count += 1 }
            #expect(count == model.keys(.all(.v3), at: index).count)
        }
    }
}
