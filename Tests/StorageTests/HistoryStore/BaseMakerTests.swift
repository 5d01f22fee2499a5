import Codec
import MVCC
import Raft
import StateTransfer
import Synchronization
import TestSupport
import Testing

@testable import Archiving
@testable import HistoryStore
@testable import StateStore
@testable import StorageFiles

/// A disk with little free space, which only counts the bytes of the copy. SQLite still reads the real files.
private final class ShortDisk: SimulatedFileSystem {
    /// The space that the copy may use.
    static let roomBytes = 2 << 20

    private let written = Mutex(0)

    var writtenBytes: Int { written.withLock { $0 } }
    var logFrames: Int { 2048 }

    func freeBytes(_ path: String) -> Int? { SpaceBudget.headroomBytes + Self.roomBytes - writtenBytes }

    func stat(_ path: String) -> (kind: FileOperations.Kind, size: Int)? {
        if path.hasSuffix(".next") { return (kind: .file, size: writtenBytes) }
        return FileSystem.$simulated.withValue(nil) { () -> (kind: FileOperations.Kind, size: Int)? in
            guard let kind = FileOperations.kind(path) else { return nil }
            return (kind: kind, size: FileOperations.size(path) ?? 0)
        }
    }

    func append(_ path: String, _ bytes: [UInt8]) -> Bool {
        written.withLock { $0 += bytes.count }
        return true
    }

    func makeDirectory(_ path: String) {}
    func names(_ directory: String) -> [String] { [] }
    func remove(_ path: String) -> Bool { true }
    func rename(_ old: String, _ new: String) -> Bool { true }
    func synchronize(_ path: String) -> Bool { true }
    func read(_ path: String, _ offset: Int, _ count: Int) -> [UInt8]? { nil }
    func overwrite(_ path: String, _ bytes: [UInt8]) -> Int32 { 0 }
}

@Suite("History: a base snapshot for the archive on a disk that is short of space")
struct BaseMakerTests {
    /// Copies a store that is twice as large as the room on the disk.
    private func makeBase(on disk: ShortDisk, isCompressible: Bool) throws -> [ArchiverEvent] {
        let temporary = try TemporaryDirectory()
        let directory = DataDirectory(path: temporary.file("data"))
        try FileOperations.makeDirectories(directory.transfer)
        let fixture = try StateFixture(directory.stateDatabase)
        var random = SeededGenerator(seed: 1)
        for index: UInt64 in 1...32 {
            var value = [UInt8](repeating: 1, count: ShortDisk.roomBytes / 16)
            if !isCompressible {
                let words: [UInt64] = (0..<value.count / 8).map { _ in random.next() }
                value = words.withUnsafeBytes { [UInt8]($0) }
            }
            let command = MVCCCommand.operation(.put(PutRequest(key: [UInt8(index)], value: value)))
            let payload = MVCCCodec.encode(command, time: Int64(index), client: [], request: index)
            _ = try fixture.stateMachine.apply(LogEntry(index: Index(index), term: 1, payload: payload))
        }
        try fixture.flush()
        let frozen = try #require(try fixture.store.freeze(savingIn: directory.transfer))

        var events: [ArchiverEvent] = []
        let host = ArchiverHost(
            start: { $0.run() }, runCommand: { _, _, _ in }, freeze: { _ in frozen }, report: { events.append($0) })
        var maker = BaseMaker(directory, archive: nil, identity: Logs.identity, lock: StateFileLock(), host: host)
        FileSystem.$simulated.withValue(disk) {
            maker.start(for: .archive, bytes: 2 * ShortDisk.roomBytes, at: .zero)
            _ = maker.collect(at: .zero)
        }
        withExtendedLifetime((temporary, fixture)) {}
        return events
    }

    /// The history gives way to what the copy writes, so a copy that fails only at a full disk costs the whole history.
    @Test func baseThatCannotFitEndsLongBeforeTheDiskIsFull() throws {
        let disk = ShortDisk()
        let events = try makeBase(on: disk, isCompressible: false)
        let hasFailed = events.contains { if case .baseFailed(.diskFull, _) = $0 { true } else { false } }
        #expect(hasFailed, "\(events)")
        #expect(disk.writtenBytes > 0 && disk.writtenBytes < ShortDisk.roomBytes / 2)
    }

    @Test func baseThatFitsOnlyWhenCompressedIsMade() throws {
        let events = try makeBase(on: ShortDisk(), isCompressible: true)
        let isMade = events.contains { if case .baseMade = $0 { true } else { false } }
        #expect(isMade, "\(events)")
    }
}
