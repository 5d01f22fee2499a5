import Codec
import Foundation
import Members
import Raft
import Recovery
import SQLite
import StateStore
import StateTransfer
import StorageFiles
import TestSupport
import Testing
import V2Store

/// Everything that a server would serve from a directory, for comparison.
private struct ServedState: Equatable {
    var identity: Identity
    var state: StateMetadata
    var nodes = MemoryNodeTable()
    var events: [Event] = []
    var members: [Member]
    var entries: [LogEntry] = []

    init(_ path: String) throws {
        let reader = try DirectoryReader(DataDirectory(path: path))
        let stateMachine = try reader.currentState()
        identity = reader.log.identity
        state = stateMachine.state
        members = stateMachine.members
        try reader.stateReader.events(from: 0) { event in
            events.append(event)
            return true
        }
        for var event in stateMachine.tree.table.active.events {
            event.removedBelow = []
            events.append(event)
        }
        try reader.log.visit(from: reader.log.compactionPoint) { (entry: LogEntry, _: UInt32) throws(StorageError) in
            entries.append(entry)
            return true
        }
        try KeyListing(path).visit(.root, recursive: true, hidden: true) { path, node in nodes.put(node, at: path) }
    }
}

@Suite("File corruption is either detected or harmless")
struct CorruptionDetectionTests {
    /// Flips one bit of the file `name` at a time and runs the check. Returns the number of flips that were detected.
    private func flipBits(
        _ name: String, _ shape: SampleDirectory.SampleOptions, withoutWAL: Bool = false, flips: Int
    ) throws -> Int {
        let scratch = TestDirectory()
        let sample = try SampleDirectory(scratch("d"), shape)
        if withoutWAL { try FileOperations.remove(sample.directory.member + "/" + name + "-wal") }
        // A member that has run has an end marker, without which a log needs its WAL.
        if withoutWAL { try Data().write(to: URL(fileURLWithPath: sample.directory.log + ".end")) }
        let original = try ServedState(sample.path)
        let clean = try Check.run(sample.path)
        #expect(clean.findings == [])
        let file = sample.directory.member + "/" + name
        let bytes = try #require(FileManager.default.contents(atPath: file))
        let seed = UInt64.random(in: 0...UInt64.max)
        var generator = SeededGenerator(seed: seed)
        var detected = 0
        for number in 0..<flips {
            var position = Int.random(in: bytes.indices, using: &generator)
            // Half of the flips target nonzero bytes. The bound is for a file that has none.
            for _ in 0..<1_000_000 {
                if number % 2 == 0 || bytes[position] != 0 { break }
                position = Int.random(in: bytes.indices, using: &generator)
            }
            let bit = UInt8(1) << UInt8.random(in: 0...7, using: &generator)
            var corrupted = bytes
            corrupted[position] ^= bit
            try write(corrupted, to: file)
            let result = Result { try Check.run(sample.path) }
            // The check refuses a file with another application ID, since it may not be ours.
            if case .failure(let error) = result, (68..<72).contains(position) {
                #expect("\(error)".contains("its application ID is"), "seed \(seed)")
                detected += 1
                continue
            }
            let check = try result.get()
            if !check.findings.isEmpty || check.notes != clean.notes {
                detected += 1
                // Reading the corrupt directory must not crash either.
                _ = try? ServedState(sample.path)
                continue
            }
            do {
                let served = try ServedState(sample.path)
                #expect(
                    served == original,
                    "seed \(seed), \(name), byte \(position), bit \(bit): undetected, but the state differs")
            } catch {
                Issue.record(
                    "seed \(seed), \(name), byte \(position), bit \(bit): the check passed, but reading failed: \(error)"
                )
            }
        }
        return detected
    }

    /// Overwrites the file, and removes the WAL index files so that SQLite rebuilds them.
    private func write(_ bytes: Data, to file: String) throws {
        for name in ["log.db-shm", "tree.db-shm"] {
            try? FileManager.default.removeItem(atPath: (file as NSString).deletingLastPathComponent + "/" + name)
        }
        try bytes.write(to: URL(fileURLWithPath: file))
    }

    @Test("Bit flips after a clean stop are detected or harmless", arguments: ["log.db", "tree.db"])
    func bitFlipsAfterCleanStopAreDetectedOrHarmless(name: String) throws {
        // SQLite reads pages from the WAL even after a checkpoint. Without the WAL, every read goes to the main file.
        #expect(try flipBits(name, .init(unapplied: 0), withoutWAL: true, flips: 80) > 10)
        _ = try flipBits(name, .init(unapplied: 0), flips: Soak.count(4, soak: 20))
    }

    @Test(
        "Bit flips after a kill are detected or harmless",
        arguments: ["log.db", "log.db-wal", "tree.db", "tree.db-wal"])
    func bitFlipsAfterKillAreDetectedOrHarmless(name: String) throws {
        _ = try flipBits(name, .init(killed: true), flips: Soak.count(8, soak: 80))
    }

    @Test("Bit flips in a directory with a compacted log are detected or harmless", arguments: ["log.db", "tree.db"])
    func bitFlipsWithCompactedLogAreDetectedOrHarmless(name: String) throws {
        _ = try flipBits(name, .init(unapplied: 10, compactedUpTo: 200), flips: Soak.count(12, soak: 80))
    }

    @Test("A backup with a flipped bit is rejected or restores the same tree")
    func backupWithBitFlipIsRejectedOrRestoresSameTree() throws {
        let scratch = TestDirectory()
        let sample = try SampleDirectory(scratch("d"))
        let manifest = try Backup.make(of: sample.path, to: scratch("b")).manifest
        let bytes = try #require(FileManager.default.contents(atPath: scratch("b")))
        let seed = UInt64.random(in: 0...UInt64.max)
        var generator = SeededGenerator(seed: seed)
        let restore = Restore(name: "n", peerURLs: ["http://localhost:2380"], bump: 0)
        var rejected = 0
        for number in 0..<80 {
            let position = Int.random(in: bytes.indices, using: &generator)
            var corrupted = bytes
            corrupted[position] ^= UInt8(1) << UInt8.random(in: 0...7, using: &generator)
            try corrupted.write(to: URL(fileURLWithPath: scratch("c")))
            do {
                let report = try restore.run(scratch("c"), into: scratch("n\(number)"))
                #expect(report.backup == manifest, "seed \(seed), byte \(position)")
                var found = MemoryNodeTable()
                try KeyListing(scratch("n\(number)")).visit(.root, recursive: true, hidden: true) {
                    found.put($1, at: $0)
                }
                #expect(found == sample.model.table, "seed \(seed), byte \(position)")
            } catch {
                rejected += 1
                #expect(!FileManager.default.fileExists(atPath: scratch("n\(number)")))
            }
            try? FileManager.default.removeItem(atPath: scratch("n\(number)"))
        }
        #expect(rejected > 40)
    }

    @Test("Truncated files are detected or harmless", arguments: ["log.db", "log.db-wal", "tree.db", "tree.db-wal"])
    func truncatedFilesAreDetectedOrHarmless(name: String) throws {
        let scratch = TestDirectory()
        let sample = try SampleDirectory(scratch("d"), .init(killed: true))
        let original = try ServedState(sample.path)
        let clean = try Check.run(sample.path)
        let file = sample.directory.member + "/" + name
        let bytes = try #require(FileManager.default.contents(atPath: file))
        let parts = Soak.count(4, soak: 16)
        for part in 0..<parts {
            try write(bytes.prefix(bytes.count * part / parts), to: file)
            let check = try Check.run(sample.path)
            if check.findings.isEmpty, check.notes == clean.notes {
                #expect(try ServedState(sample.path) == original, "\(name) at \(part)/\(parts)")
            }
            _ = try? ServedState(sample.path)
        }
    }
}
