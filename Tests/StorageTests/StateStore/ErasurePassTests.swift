import Codec
import Foundation
import Raft
import SQLite
import TestSupport
import Testing
import V2Store

@testable import StateStore
@testable import StorageFiles

@Suite("Erasing deleted rows")
struct ErasurePassTests {
    private let directory: TemporaryDirectory
    private let path: String
    private let fixture: StateFixture

    /// Frees the start of the file, and leaves deleted secrets between the live rows at its end.
    init() throws {
        directory = try TemporaryDirectory()
        path = directory.file("tree.db")
        fixture = try StateFixture(path, maxV2Events: 1)
        try write(0..<600) { _ in String(repeating: "v", count: 4000) }
        try write(600..<700) { String(repeating: $0 % 2 == 0 ? "SECRET" : "public", count: 100) }
        try write(Array(0..<600) + Array(stride(from: 600, to: 700, by: 2))) { _ in nil }
        try write([700]) { _ in "evicts the last event" }
        try #require(try fixture.store.truncateWAL() && hasSecret())
    }

    /// Deletes the keys without a value.
    private func write(_ keys: some Sequence<Int>, value: (Int) -> String?) throws {
        for key in keys {
            var command = Command(value(key) == nil ? .delete : .set, TreePath("/key/\(key)"))
            command.value = Array((value(key) ?? "").utf8)
            let payload = CommandCodec.encode(command, time: 1, client: [], request: 1)
            _ = try fixture.stateMachine.apply(
                LogEntry(index: fixture.stateMachine.applied.index.next, term: 1, payload: payload))
        }
        try fixture.flush()
    }

    private func hasSecret() throws -> Bool {
        try [path, path + "-wal"].contains {
            try Data(contentsOf: URL(fileURLWithPath: $0)).range(of: Data("SECRET".utf8)) != nil
        }
    }

    @Test func pagesThatMoveBehindThePassAreCleanedToo() throws {
        let content = try dump(path)
        let pass = try ErasurePass(fixture.store)
        #expect(try pass.step(maxNewPages: 500) == .advanced)
        while try fixture.store.vacuumStep(isIdle: true) {}
        try #require(try fixture.store.truncateWAL() && hasSecret() && FileOperations.size(path) ?? .max < 500 * 4096)
        #expect(try pass.step() == .complete)
        #expect(try !hasSecret() && dump(path) == content)
        // The writer's cache must not bring the old bytes back.
        try write(stride(from: 601, to: 700, by: 4)) { _ in nil }
        #expect(try !hasSecret())
        try fixture.store.connection.checkIntegrity()
    }

    @Test func passWaitsForAReaderOfTheOldPages() throws {
        let reader = try StateReader(path: path, as: .reader)
        let pass = try ErasurePass(fixture.store)
        try reader.beginRead()
        let state = try reader.state()
        #expect(try pass.step() == .blocked)
        // This transaction follows the cleaned pages in the WAL.
        try write([701]) { _ in "later" }
        let content = try dump(path)
        #expect(try pass.step() == .blocked && reader.state() == state)
        try reader.endRead()
        #expect(try pass.step() == .complete)
        #expect(try !hasSecret() && dump(path) == content)
        try fixture.store.connection.checkIntegrity()
    }
}
