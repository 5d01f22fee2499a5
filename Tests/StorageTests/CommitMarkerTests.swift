import Codec
import Foundation
import Raft
import RaftLog
import StorageFiles
import TestSupport
import Testing

@Suite("The commit marker")
struct CommitMarkerTests {
    /// A log whose entries have these terms.
    private func makeLog(_ path: String, terms: [Term]) throws -> LogStore {
        let entries = zip(UInt64(1)..., terms).map {
            LogEntry(index: Index($0), term: $1, payload: EntryPayload(kind: .empty))
        }
        try LogStore.create(path, identity: Logs.identity, hardState: HardState(term: 9), entries: entries)
        return try LogStore(path)
    }

    /// The commit index that the marker of entry 3, of term 2, proves for a log with these terms.
    private func provenIndex(terms: [Term], change: (inout Data) -> Void = { _ in }) throws -> Index {
        let directory = try TemporaryDirectory()
        let source = try makeLog(directory.file("source"), terms: [1, 2, 2, 2])
        source.advanceCommitIndex(3)
        try CommitMarker(of: source).advance()
        let log = try makeLog(directory.file("log"), terms: terms)
        var marker = try Data(contentsOf: URL(fileURLWithPath: directory.file("source.commit")))
        change(&marker)
        try marker.write(to: URL(fileURLWithPath: directory.file("log.commit")))
        return try withExtendedLifetime((directory, log)) {
            CommitMarker.committedIndex(in: try LogContents(log.connection))
        }
    }

    @Test func provesNoEntryAfterItsOwn() throws { #expect(try provenIndex(terms: [1, 2, 2, 2]) == 3) }
    @Test func provesAnEarlierEndOfTheSameTerm() throws { #expect(try provenIndex(terms: [1, 2]) == 2) }

    @Test(arguments: [[1, 1], [1, 1, 1, 1], [1, 1, 2, 2]] as [[Term]])
    func provesNothingAboutOtherEntries(terms: [Term]) throws { #expect(try provenIndex(terms: terms) == 0) }

    @Test func restartDoesNotLowerIt() throws {
        let directory = try TemporaryDirectory()
        var log = try makeLog(directory.file("log"), terms: [1, 1, 1])
        for index: Index in [3, 1] {
            log.advanceCommitIndex(index)
            try CommitMarker(of: log).advance()
            try log.close()
            log = try LogStore(directory.file("log"))
        }
        #expect(CommitMarker.committedIndex(in: try LogContents(log.connection)) == 3)
    }

    @Test func provesNothingIfItIsCorrupt() throws {
        #expect(try provenIndex(terms: [1, 2, 2, 2]) { $0[1] ^= 1 } == 0)
        #expect(try provenIndex(terms: [1, 2, 2, 2]) { $0.removeLast() } == 0)
    }
}
