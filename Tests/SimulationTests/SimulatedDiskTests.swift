import SQLite
import Simulation
import StorageFiles
import Testing

@Suite("A simulated disk")
struct SimulatedDiskTests {
    private let volume = "/sim/m"

    private func write(_ text: String, to name: String) -> Bool {
        SimulatedDisk.files.append("/sim/m/\(name)", Array(text.utf8))
    }

    private func text(_ name: String) -> String? {
        SimulatedDisk.files.read("/sim/m/\(name)", 0, 10_000).map { String(decoding: $0, as: UTF8.self) }
    }

    @Test("A power loss drops unsynced data and directory entries; killing the process drops nothing")
    func powerLossDropsUnsyncedDataButKillDoesNot() {
        let disk = SimulatedDisk(seed: 1)
        #expect(write("kept", to: "a") && SimulatedDisk.files.synchronize("/sim/m/a") && write(" lost", to: "a"))
        #expect(write("lost", to: "b"))
        disk.kill(volume)
        #expect(text("a") == "kept lost" && text("b") == "lost")
        disk.crash(volume, seed: 1, keep: .nothing)
        #expect(text("a") == "kept" && text("b") == nil)
    }

    @Test("The seed determines which unsynced writes survive")
    func survivingWritesAreDeterminedBySeed() {
        var found: Set<String> = []
        for seed in UInt64(0)..<40 {
            var ends: [String] = []
            for _ in 0..<2 {
                let disk = SimulatedDisk(seed: seed)
                _ = write("-", to: "a")
                _ = SimulatedDisk.files.synchronize("/sim/m/a")
                for part in ["1", "2", "3"] { _ = write(part, to: "a") }
                disk.crash(volume, seed: seed)
                ends.append(
                    (text("a") ?? "").split(separator: "\0", omittingEmptySubsequences: false).joined(separator: "_"))
            }
            #expect(ends[0] == ends[1])
            found.insert(ends[0])
        }
        // Nothing, a prefix, everything, and a hole where a write in the middle was lost.
        for end in ["-", "-1", "-12", "-123", "-_2"] { #expect(found.contains(end), "\(found.sorted())") }
    }

    @Test("A write over several sectors may be torn")
    func multiSectorWriteMayBeTorn() {
        var lengths: Set<Int> = []
        for seed in UInt64(0)..<60 {
            let disk = SimulatedDisk(seed: seed)
            _ = write("", to: "a")
            _ = SimulatedDisk.files.synchronize("/sim/m/a")
            _ = write(String(repeating: "x", count: 2048), to: "a")
            disk.crash(volume, seed: seed)
            lengths.insert((text("a") ?? "").filter { $0 == "x" }.count)
        }
        #expect(
            lengths.contains(0) && lengths.contains(2048) && lengths.count > 2 && lengths.allSatisfy { $0 % 512 == 0 })
    }

    @Test("A rename is atomic")
    func renameIsAtomic() {
        for seed in UInt64(0)..<20 {
            let disk = SimulatedDisk(seed: seed)
            _ = write("old", to: "a")
            _ = write("new", to: "b")
            for name in ["a", "b"] { _ = SimulatedDisk.files.synchronize("/sim/m/\(name)") }
            _ = SimulatedDisk.files.rename("/sim/m/b", "/sim/m/a")
            disk.crash(volume, seed: seed)
            #expect((text("a") == "old" && text("b") == "new") || (text("a") == "new" && text("b") == nil))
        }
    }

    @Test("A full disk lets no file grow, and a volume can be restored or wiped")
    func fullDiskRejectsGrowthAndVolumeCanBeRestoredOrWiped() {
        let disk = SimulatedDisk(seed: 1)
        _ = write("old", to: "a")
        let image = disk.save(volume)
        disk.setFull(volume, true)
        #expect(!write("more", to: "a"))
        disk.setFull(volume, false)
        #expect(write("er", to: "a") && text("a") == "older")
        disk.restore(volume, image)
        #expect(text("a") == "old")
        disk.wipe(volume)
        #expect(text("a") == nil)
    }

    @Test("SQLite keeps every synced commit, whenever the power fails", arguments: UInt64(1)...30)
    func syncedCommitsSurvivePowerLoss(seed: UInt64) throws {
        let disk = SimulatedDisk(seed: seed)
        var committed: Int64 = 0
        for round in UInt64(0)..<4 {
            let path = "/sim/m/test.db"
            do {
                let writer = try Connection(path, as: .durableWriter)
                try writer.execute("CREATE TABLE IF NOT EXISTS t(n INTEGER)")
                let reader = try Connection(path, as: .reader)
                // Recovery may find an unacknowledged commit that was in progress when the power failed.
                let found = try reader.integer("SELECT max(n) FROM t") ?? 0
                #expect(found == committed || found == committed + 1)
                committed = found
                disk.crash(volume, afterCalls: 1 + (seed &* 7 &+ round &* 13) % 40, seed: seed &+ round)
                for _ in 0..<20 {
                    try writer.execute("INSERT INTO t VALUES (\(committed + 1))")
                    committed += 1
                    #expect(try reader.integer("SELECT max(n) FROM t") == committed)
                    if committed % 5 == 0 { try writer.checkpoint(.restart) }
                }
            } catch {
                #expect(disk.hasCrashed(volume), "\(error)")
            }
            disk.crash(volume, seed: seed)
        }
    }

    @Test(
        "A checkpoint on a full disk loses nothing, with or without a blocking reader",
        arguments: [ConnectionProfile.durableWriter, .stateWriter], [false, true])
    func checkpointOnFullDiskLosesNothing(profile: ConnectionProfile, hasReader: Bool) throws {
        let disk = SimulatedDisk(seed: 1)
        let path = volume + "/test.db"
        let writer = try Connection(path, as: profile)
        defer { writer.close() }
        func insert(_ rows: Int) throws {
            try writer.execute(
                "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < \(rows)) INSERT INTO t SELECT randomblob(1500) FROM n"
            )
        }
        let sum =
            "SELECT count(*) || hex(substr(group_concat(value, ''), -8)) FROM (SELECT value FROM t ORDER BY rowid)"
        try writer.execute("CREATE TABLE t(value BLOB)")
        try writer.checkpoint(.restart)
        for _ in 0..<5 {
            // Less than a checkpoint writes in one call.
            try insert(4)
            let reader = hasReader ? try Connection(path, as: .reader) : nil
            defer { reader?.close() }
            try reader?.execute("BEGIN")
            let seen = try reader?.text(sum)
            if hasReader { try insert(4) }
            disk.setFull(volume, true)
            let error = #expect(throws: StorageError.self) { try writer.checkpoint(.passive) }
            #expect(error?.writeStall == .diskFull, "\(String(describing: error))")
            disk.setFull(volume, false)
            #expect(try reader?.text(sum) == seen)
        }
        let last = try writer.text(sum)
        #expect(try writer.checkpoint(.restart).isComplete)
        let file = try Connection(path, as: .immutable)
        defer { file.close() }
        #expect(try file.text(sum) == last)
        #expect(try file.text("PRAGMA integrity_check") == "ok")
    }

    @Test(
        "Paced commits to the state database are synced incrementally, even in a new file: at most about 1 MiB is unsynced"
    )
    func stateDatabaseSyncsIncrementally() throws {
        let disk = SimulatedDisk(seed: 1)
        let path = volume + "/test.db"
        let writer = try Connection(path, as: .stateWriter)
        try writer.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, value BLOB)")
        try ThreadPacing.run(pause: {}) {
            for row in 1...100 { try writer.execute("INSERT INTO t VALUES (\(row), randomblob(50000))") }
        }
        disk.crash(volume, seed: 1, keep: .nothing)
        let rows = try Connection(path, as: .stateWriter).integer("SELECT count(*) FROM t") ?? 0
        #expect((75..<100).contains(rows), "\(rows)")
    }

    @Test("A commit that fails after its last frame frees no page, so a checkpoint copies all pages still in use")
    func failedCommitFreesNoPages() throws {
        let disk = SimulatedDisk(seed: 1)
        let path = volume + "/test.db"
        do {
            // Grow the WAL and restart it, so that its index is small when it is reopened.
            let first = try Connection(path, as: .durableWriter)
            try first.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, value BLOB)")
            for size in [6_000_000, 0] { try first.execute("INSERT OR REPLACE INTO t VALUES (0, zeroblob(\(size)))") }
            try first.checkpoint(.restart)
            try first.execute("DELETE FROM t")
        }
        let writer = try Connection(path, as: .durableWriter)
        try writer.checkpoint(.restart)
        let frames = writer.countFrames()
        var rows: Int64 = 0
        // The index must grow for frame 4,063.
        repeat {
            rows += 1
            try writer.execute("INSERT INTO t VALUES (\(rows), randomblob(900))")
        } while frames.frames < 4055
        try #require(frames.frames < 4063)
        disk.setFull(volume, true)
        #expect(throws: StorageError.self) { try writer.execute("DELETE FROM t WHERE id < \(rows - 10)") }
        try writer.checkpoint(.passive)
        disk.setFull(volume, false)
        try writer.execute("INSERT INTO t VALUES (\(rows + 1), 'x')")
        let reader = try Connection(path, as: .reader)
        #expect(try reader.integer("SELECT count(value) FROM t") == rows + 1)
        #expect(try reader.text("PRAGMA integrity_check(3)") == "ok")
    }
}
