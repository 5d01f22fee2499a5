import Foundation
import History
import OperatorText
import Presentation
import Raft
import Recovery
import StorageFiles
import Testing
import V2Store

@Suite("Inspecting a data directory")
struct InspectionTests {
    @Test(
        "Status reports the state that a server would have after startup, including the log tail",
        arguments: [false, true])
    func statusMatchesStateAfterStartup(killed: Bool) throws {
        let scratch = TestDirectory()
        let sample = try SampleDirectory(scratch("d"), .init(killed: killed))
        let before = contents(sample.path)
        let status = try DirectoryStatus(sample.path)
        #expect(status.identity.member == SampleDirectory.member)
        #expect(status.identity.cluster == SampleDirectory.cluster)
        #expect(status.stored == 260)
        #expect(status.applied == LogPosition(index: 300, term: 3))
        #expect(status.first == 1)
        #expect(status.last == 300)
        #expect(status.entries == 300)
        #expect(status.term == 3)
        #expect(status.keysIndex == sample.model.index)
        #expect(status.stateHash == sample.hash)
        #expect(status.nodes == UInt64(sample.model.table.count))
        #expect(status.directories == UInt64(sample.model.table.all.count { $0.node.isDirectory }))
        #expect(status.events == sample.model.index)
        #expect(status.holder == .unlocked)
        #expect(status.lastTime == SampleDirectory.startTime + 300_000_000_000)
        #expect(status.members.map(\.name) == ["default"])
        #expect(contents(sample.path) == before)
    }

    @Test("Status reports the PID of the process that holds the lock")
    func statusReportsLockHolderPID() throws {
        let scratch = TestDirectory()
        let sample = try SampleDirectory(scratch("d"))
        let server = sample.directory
        _ = try server.openForServing()
        #expect(sample.directory.lockHolder == .process(Int(ProcessInfo.processInfo.processIdentifier)))
        server.unlock()
        #expect(sample.directory.lockHolder == .unlocked)
    }

    @Test("ls and get show the tree with the log tail applied", arguments: [1, 2, 3, 4, 5] as [UInt64])
    func listingIncludesLogTail(seed: UInt64) throws {
        let scratch = TestDirectory()
        let sample = try SampleDirectory(scratch("d"), .init(seed: seed))
        let listing = try KeyListing(sample.path)
        var found = MemoryNodeTable()
        try listing.visit(.root, recursive: true, hidden: true) { path, node in found.put(node, at: path) }
        #expect(found == sample.model.table)
        for (path, node) in sample.model.table.all { #expect(try listing.node(at: path) == node) }
        var listed: [TreePath] = []
        try listing.visit(.root, recursive: false, hidden: false) { path, _ in listed.append(path) }
        #expect(listed == sample.model.table.children(of: .root).map(\.path).filter { !$0.isHidden })
        #expect(throws: StorageError.self) {
            try listing.visit(TreePath("/nothing"), recursive: false, hidden: false) { _, _ in }
        }
    }

    @Test("A missing state database is tolerated only while the log is complete")
    func missingStateDatabaseIsRebuiltFromCompleteLog() throws {
        let scratch = TestDirectory()
        let sample = try SampleDirectory(scratch("d"))
        try FileManager.default.removeItem(atPath: sample.directory.stateDatabase)
        try? FileManager.default.removeItem(atPath: sample.directory.stateDatabase + "-wal")
        #expect(try DirectoryStatus(sample.path).stateHash == sample.hash)
        let compacted = try SampleDirectory(scratch("cut"), .init(compactedUpTo: 100))
        try FileManager.default.removeItem(atPath: compacted.directory.stateDatabase)
        #expect(throws: StorageError.self) { try DirectoryStatus(compacted.path) }
    }

    @Test("The log listing filters by index, key and time")
    func logListingFiltersByIndexKeyAndTime() throws {
        let scratch = TestDirectory()
        let sample = try SampleDirectory(scratch("d"), .init(compactedUpTo: 50))
        func indexes(_ listing: LogListing) throws -> [UInt64] {
            var indexes: [UInt64] = []
            try listing.visit(sample.path) { line in
                indexes.append(line.entry.index.value)
                return true
            }
            return indexes
        }
        #expect(try indexes(LogListing()) == Array(51...300))
        #expect(try indexes(LogListing(from: 0, to: 52)) == [51, 52])
        #expect(try indexes(LogListing(from: 290)) == Array(290...300))
        #expect(try indexes(LogListing(from: 301)) == [])
        #expect(try indexes(LogListing(from: UInt64.max, to: UInt64.max)) == [])
        #expect(try indexes(LogListing(from: 60, to: 70)) == Array(60...70))
        #expect(try indexes(LogListing(since: SampleDirectory.startTime + 299_000_000_000)) == [299, 300])
        var paths: Set<[UInt8]> = []
        try LogListing(pathPrefix: Array("/a".utf8)).visit(sample.path) { line in
            paths.insert(line.entry.payload.path)
            #expect(line.kindName == "v2")
            return true
        }
        #expect(!paths.isEmpty && paths.allSatisfy { $0.starts(with: Array("/a".utf8)) })
    }

    @Test("Timestamps round-trip through RFC 3339")
    func timestampsRoundTripThroughRFC3339() {
        func parse(_ text: String, now: Int64) -> Int64? {
            if case .time(let time)? = try? Moment(parsing: text, now: now) { time } else { nil }
        }
        #expect(TimeText.exact(0) == "unknown")
        #expect(TimeText.exact(1_709_210_096_123_456_789) == "2024-02-29T12:34:56.123456789Z")
        #expect(TimeText.exact(-1) == "1969-12-31T23:59:59.999999999Z")
        for time in [Int64.min, .max, 1, 951_782_400_000_000_000] where time > .min / 2 {
            #expect(parse(TimeText.exact(time), now: 0) == time)
        }
        _ = TimeText.exact(.min)
        #expect(parse("2024-02-29", now: 0) == 1_709_164_800_000_000_000)
        #expect(parse("2024-02-29T12:00:00+02:00", now: 0) == 1_709_200_800_000_000_000)
        #expect(parse("2h30m", now: 9_000_000_000_000) == 0)
        #expect(parse("2h30m ago", now: 9_000_000_000_000) == 0)
        for text in [
            "", "x", "5", "5y", "2024-13-01", "9999-01-01", "99999999999999999999s", "2024-02-29T1",
            "9223372036854775807d",
        ] {
            #expect(parse(text, now: 0) == nil, "\(text)")
        }
    }

    @Test("A path that is not a data directory is rejected with an error that names it")
    func nonDataDirectoryIsRejectedWithItsPath() throws {
        let scratch = TestDirectory()
        func kind(_ path: String) -> String {
            do {
                _ = try DirectoryStatus(path)
                return "opened"
            } catch {
                guard error.description.contains(path) else { return error.description }
                return error.isIOFailure ? "inaccessible" : "rejected"
            }
        }
        #expect(kind(scratch("missing")) == "inaccessible")
        _ = FileManager.default.createFile(atPath: scratch("file"), contents: Data())
        #expect(kind(scratch("file")) == "inaccessible")
        try FileManager.default.createDirectory(atPath: scratch("empty"), withIntermediateDirectories: true)
        #expect(kind(scratch("empty")) == "rejected")
        try FileManager.default.createDirectory(atPath: scratch("etcd/member/wal"), withIntermediateDirectories: true)
        #expect(kind(scratch("etcd")) == "rejected")
    }
}
