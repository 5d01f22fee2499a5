import Codec
import Raft
import RaftLog
import SQLite
import StorageFiles
import TestSupport
import Testing

/// A crash image of a log whose last transactions are only in the WAL.
private struct CrashedLog {
    let image: DiskImage
    let entries: [LogEntry]
    let compactionPoint: ChainLink
    /// For each transaction: the WAL size at its commit, and its last index.
    let commits: [(walBytes: Int, last: Index)]
    let checkpointed: Index

    init(in directory: TemporaryDirectory, withIndex: Bool = false) throws {
        let path = directory.file("source.db")
        try Logs.createSmall(path)
        var store = try LogStore(path)
        try store.write(HardState(term: 5, vote: Logs.identity.member, commit: 0), Logs.entries(1...400))
        _ = try store.compactStep(upTo: 100)
        try store.close()
        let connection = try Connection(path, as: .durableWriter)
        try connection.checkpoint(.truncate)
        connection.close()

        store = try LogStore(path)
        checkpointed = store.tail.position.index
        var commits: [(Int, Index)] = []
        var next: UInt64 = 401
        // Small transactions, one with many rows, and two with overflow pages. The last one crosses a page cache
        // boundary.
        for sizes in [[5], [5], [700, 700, 700, 700, 700, 700, 700], [5], [9000], [5, 5], [5], [5000]] {
            try store.write(
                nil,
                sizes.enumerated().map { offset, size in
                    Logs.entry(next + UInt64(offset), value: [UInt8](repeating: 0x76, count: size))
                })
            next += UInt64(sizes.count)
            commits.append((try Logs.walBytes(path), Index(next - 1)))
        }
        var image = try DiskImage(of: path, withIndex: withIndex)
        image.wal.removeSubrange(try Logs.walBytes(path)...)
        self.image = image
        entries = try Logs.contents(of: store)
        compactionPoint = store.compactionPoint
        self.commits = commits
    }

    /// The last index that must survive if the WAL is intact up to `bytes`.
    func lastDurableIndex(_ bytes: Int) -> Index { commits.last { $0.walBytes <= bytes }?.last ?? checkpointed }
}

@Suite("Torn writes in the log's WAL")
struct TornTailTests {
    private let directory: TemporaryDirectory
    private let log: CrashedLog
    private let path: String

    init() throws {
        directory = try TemporaryDirectory()
        log = try CrashedLog(in: directory)
        path = directory.file("torn.db")
    }

    private func open(_ wal: [UInt8]) throws -> (entries: [LogEntry], verdict: WALFile.Verdict) {
        var image = log.image
        image.wal = wal
        try image.restore(to: path)
        let verdict = try WALFile.inspect(path + "-wal")
        let store = try LogStore(path)
        return (try Logs.contents(of: store), verdict)
    }

    /// Offsets at and around every frame boundary, within each frame header, and in the middle of each page.
    private var offsets: [Int] {
        let frames = (log.image.wal.count - 32) / Logs.frameBytes
        var offsets = [0, 1, 31, 32]
        for frame in 0..<frames {
            let start = 32 + frame * Logs.frameBytes
            offsets += [
                start + 4, start + 23, start + 24, start + 500, start + Logs.frameBytes - 1, start + Logs.frameBytes,
            ]
        }
        return offsets
    }

    @Test("A WAL truncated at any offset keeps exactly the complete transactions and is not corruption")
    func truncatedWALKeepsExactlyCompleteTransactions() throws {
        #expect(offsets.count > 60)
        for position in offsets {
            let (entries, verdict) = try open(Array(log.image.wal[..<position]))
            let durable = log.lastDurableIndex(position)
            #expect(entries == log.entries.filter { $0.index <= durable }, "truncated at \(position)")
            if position % 5 == 0 {
                // The log accepts new entries from there.
                let store = try LogStore(path)
                try store.write(nil, [Logs.entry(durable.value + 1, value: [1])])
                #expect(try LogStore(path).tail.position.index == durable.next, "truncated at \(position)")
            }
            if case .corrupted = verdict { Issue.record("truncated at \(position): \(verdict)") }
        }
    }

    @Test(
        "With garbage from any offset on, complete transactions survive or corruption is reported",
        arguments: [0x00, 0x5a])
    func garbageTailKeepsCompleteTransactionsOrIsReported(byte: UInt8) throws {
        // Each frame has six offsets, so a step of five reaches all kinds.
        for (number, position) in offsets.dropFirst(4).enumerated() where number % Soak.count(5, soak: 1) == 0 {
            let wal =
                Array(log.image.wal[..<position]) + [UInt8](repeating: byte, count: log.image.wal.count - position)
            let durable = log.lastDurableIndex(position)
            do {
                let (entries, _) = try open(wal)
                #expect(entries == log.entries.filter { $0.index <= durable }, "garbage from \(position)")
            } catch let error as StorageError {
                #expect(error.description.contains(path + "-wal is corrupt at frame"), "\(error)")
            }
        }
    }

    @Test("A half-written transaction is dropped and reported as torn")
    func halfWrittenTransactionIsDroppedAndReported() throws {
        // The third transaction lacks its last frame.
        let end = log.commits[2].walBytes - Logs.frameBytes
        let (_, verdict) = try open(Array(log.image.wal[..<end]))
        guard case .torn(let frames, let dropped) = verdict else {
            Issue.record("\(verdict)")
            return
        }
        #expect(32 + frames * Logs.frameBytes == log.commits[1].walBytes)
        #expect(32 + (frames + dropped) * Logs.frameBytes == end)
    }

    @Test("A new frame header before the old hard state page is a torn write, although only one word differs")
    func staleHardStatePageUnderNewHeaderIsTornWrite() throws {
        let source = directory.file("election.db")
        try Logs.createSmall(source)
        let store = try LogStore(source)
        try store.write(HardState(term: 6, vote: Logs.identity.member, commit: 0), Logs.entries(1...3))
        try store.write(HardState(term: 7, vote: Logs.identity.member, commit: 0), [])
        var image = try DiskImage(of: source)
        let frames = (image.wal.count - 32) / Logs.frameBytes
        let last = try #require(
            (0..<frames).last { image.wal[32 + $0 * Logs.frameBytes + 3] == UInt8(Logs.hardStatePage) })
        // The row is the page's last cell. Its term is the byte with value 7, which was 6 before.
        let start = 32 + last * Logs.frameBytes + 24
        let page = image.wal[start..<(start + 1024)]
        let term = try #require(page.indices.filter { image.wal[$0] == 7 }.last)
        image.wal[term] = 6
        try image.restore(to: path)
        guard case .torn(_, 1) = try WALFile.inspect(path + "-wal") else {
            Issue.record("\(try WALFile.inspect(path + "-wal"))")
            return
        }
        let opened = try LogStore(path)
        #expect(opened.hardState.term == 6 && opened.tail.position.index == 3)

        let connection = try Connection(path, as: .reader)
        defer { connection.close() }
        let root = try connection.integer("SELECT rootpage FROM sqlite_schema WHERE name = 'hard_state'")
        #expect(root == Int64(Logs.hardStatePage))
    }

    @Test("After a power loss, an old page under a new header is a torn write, however small the difference")
    func almostEqualPageAfterPowerLossIsTornWrite() throws {
        let log = try CrashedLog(in: try TemporaryDirectory(), withIndex: true)
        let start = log.commits[log.commits.count - 2].walBytes
        for position in stride(from: start + 24, to: log.image.wal.count, by: 97)
        where (position - 32) % Logs.frameBytes >= 24 {
            var image = log.image
            image.wal[position] ^= 1
            try image.restore(to: path)
            #expect(try WALFile.inspect(path + "-wal").isCorrupted, "byte \(position): no power was lost")
            guard case .torn = try WALFile.inspect(path + "-wal", afterPowerLoss: true) else {
                Issue.record("byte \(position): \(try WALFile.inspect(path + "-wal", afterPowerLoss: true))")
                continue
            }
            // Make the file older than the last boot.
            try Files.setTime(of: path + "-wal", secondsSince1970: 1_000_000_000)
            #expect(
                try Logs.contents(of: LogStore(path)) == log.entries.filter { $0.index <= log.lastDurableIndex(start) },
                "byte \(position)")
        }
    }

    @Test("An old page that differs in one word is a torn write in each frame that the index lacks")
    func almostEqualPageBeyondTheIndexIsTornWrite() throws {
        let source = directory.file("split.db")
        try Logs.createSmall(source)
        let store = try LogStore(source)
        try store.write(nil, [Logs.entry(1)])
        let start = try Logs.walBytes(source)
        let earlierIndex = try Files.read(source + "-shm")
        try store.write(nil, [Logs.entry(2, value: [UInt8](repeating: 0x76, count: 9000))])
        for frame in stride(from: start, to: try Logs.walBytes(source), by: Logs.frameBytes) {
            var image = try DiskImage(of: source, withIndex: true)
            // The overflow pages of equal values differ only in their first word, the number of the next page.
            image.wal[frame + 24 + 3] ^= 1
            try image.restore(to: path)
            #expect(try WALFile.inspect(path + "-wal").isCorrupted, "byte \(frame): the index has the transaction")

            for index in [earlierIndex, []] {
                image.index = index
                try image.restore(to: path)
                #expect(try !WALFile.inspect(path + "-wal").isCorrupted, "byte \(frame)")
                #expect(try LogStore(path).tail.position.index == 1)
            }
        }
    }

    /// The file's time is recent in all cases, as it is for a volume that another host has taken over after a power cut.
    @Test func earlierSaltsBeyondTheIndexAreATornWriteButAFlippedSaltIsCorruption() throws {
        let source = directory.file("salts.db")
        try Logs.createSmall(source)
        let store = try LogStore(source)
        try store.write(nil, [Logs.entry(1)])
        let salts = try Logs.walBytes(source) + 8
        let earlierIndex = try Files.read(source + "-shm")
        try store.write(nil, [Logs.entry(2)])
        let sound = try DiskImage(of: source, withIndex: true)
        func isCorrupted(flipping bytes: [Int], index: [UInt8]?) throws -> Bool {
            var image = sound
            for byte in bytes { image.wal[salts + byte] ^= 1 }
            if let index { image.index = index }
            try image.restore(to: path)
            return try WALFile.inspect(path + "-wal").isCorrupted
        }
        for index in [nil, earlierIndex, []] {
            for byte in 0..<8 { #expect(try isCorrupted(flipping: [byte], index: index), "byte \(byte)") }
        }
        #expect(try isCorrupted(flipping: [3, 7], index: nil), "the index has the transaction")
        for index in [earlierIndex, []] {
            #expect(try !isCorrupted(flipping: [3, 7], index: index))
            #expect(try LogStore(path).tail.position.index == 1)
        }
    }

    @Test("Frames that a failed transaction left after a torn one are not corruption, despite current salts")
    func leftoversOfFailedTransactionAreNotCorruption() throws {
        let source = directory.file("leftovers.db")
        try Logs.createSmall(source)
        let store = try LogStore(source)
        try store.write(nil, [Logs.entry(1)])
        let start = try Logs.walBytes(source)
        // Only the last of these frames is a commit frame.
        try store.write(nil, [Logs.entry(2, value: [UInt8](repeating: 0x76, count: 9000))])
        var image = try DiskImage(of: source)
        #expect(image.wal.count >= start + 3 * Logs.frameBytes)
        // The transaction failed, and the disk was too full to restart the WAL. Of the next, single-page transaction
        // only the header was written.
        image.wal.replaceSubrange((start + 4)..<(start + 8), with: [0, 0, 0, 9])
        image.wal.replaceSubrange((start + 16)..<(start + 24), with: [1, 2, 3, 4, 5, 6, 7, 8])
        try image.restore(to: path)
        for afterPowerLoss in [false, true] {
            let verdict = try WALFile.inspect(path + "-wal", afterPowerLoss: afterPowerLoss)
            #expect(!verdict.isCorrupted, "\(verdict)")
        }
        #expect(try LogStore(path).tail.position.index == 1)
    }

    @Test("Frames of an earlier WAL generation after the end are not corruption")
    func framesOfEarlierGenerationAreNotCorruption() throws {
        let source = directory.file("rounds.db")
        try Logs.createSmall(source)
        let store = try LogStore(source)
        for index: UInt64 in 1...30 { try store.write(nil, [Logs.entry(index)]) }
        try store.close()
        // The frames that closing the log wrote.
        guard case .intact(let frames) = try WALFile.inspect(source + "-wal") else {
            throw StorageError.rejected("the WAL is not intact")
        }
        let reopened = try LogStore(source)
        for index: UInt64 in 31...35 { try reopened.write(nil, [Logs.entry(index)]) }
        let wal = try Files.read(source + "-wal")
        #expect(wal.count > 32 + 20 * Logs.frameBytes, "the old frames are still there")
        #expect(try frames < 5 && WALFile.inspect(source + "-wal") == .intact(frames: frames + 5))
        try DiskImage(of: source).restore(to: path)
        #expect(try Logs.contents(of: LogStore(path)).count == 35)
    }
}

@Suite("Flipped bytes in the log")
struct FlippedByteTests {
    private let directory: TemporaryDirectory
    private let log: CrashedLog
    private let path: String

    init() throws {
        directory = try TemporaryDirectory()
        log = try CrashedLog(in: directory, withIndex: true)
        path = directory.file("flipped.db")
    }

    /// Applies `change`, then opens and reads the log. Returns nil if all contents are unchanged.
    private func openCorrupted(_ change: (inout DiskImage) -> Void) throws -> StorageError? {
        var image = log.image
        change(&image)
        try image.restore(to: path)
        do {
            // The same sequence as at start-up.
            _ = try LogStore.hasIdentity(path)
            let store = try LogStore(path)
            let entries = try Logs.contents(of: store)
            #expect(entries == log.entries, "the log opened, but its entries differ")
            #expect(store.compactionPoint == log.compactionPoint)
            return nil
        } catch let error as StorageError {
            return error
        }
    }

    @Test(
        "A bit flip in the WAL header or in any frame is detected, even in the last transaction",
        arguments: Soak.seeds(1, soak: 2))
    func bitFlipAnywhereInWALIsDetected(seed: UInt64) throws {
        var generator = SeededGenerator(seed: seed)
        let frames = (log.image.wal.count - 32) / Logs.frameBytes
        var offsets = Array(0..<32)
        for frame in 0..<frames {
            let start = 32 + frame * Logs.frameBytes
            offsets += (0..<24).map { start + $0 }
            offsets += (0..<6).map { _ in start + Int.random(in: 24..<Logs.frameBytes, using: &generator) }
        }
        for position in offsets {
            let bit = UInt8(1) << UInt8.random(in: 0..<8, using: &generator)
            let error = try openCorrupted { $0.wal[position] ^= bit }
            let isNamed = error.map { $0.description.contains(path + "-wal is corrupt at") } ?? false
            // Even a flip in a header field that is otherwise unused is rejected.
            #expect(isNamed, "byte \(position), bit \(bit), seed \(seed): \(error?.description ?? "opened")")
        }
    }

    @Test("A corrupt byte in the last transaction is detected", arguments: 1...2)
    func corruptByteInLastTransactionIsDetected(seed: UInt64) throws {
        var generator = SeededGenerator(seed: seed)
        let start = log.commits[log.commits.count - 2].walBytes
        for _ in 0..<60 {
            let position = Int.random(in: start..<log.image.wal.count, using: &generator)
            let error = try openCorrupted { $0.wal[position] ^= UInt8.random(in: 1...255, using: &generator) }
            #expect(error != nil, "byte \(position), seed \(seed)")
        }
    }

    @Test(
        "A bit flip in the database file is reported with the file name, or changes nothing",
        arguments: Soak.seeds(1, soak: 3))
    func bitFlipInDatabaseFileIsReportedOrHarmless(seed: UInt64) throws {
        var generator = SeededGenerator(seed: seed)
        var found = 0
        for _ in 0..<60 {
            let position = Int.random(in: log.image.main.indices, using: &generator)
            let bit = UInt8(1) << UInt8.random(in: 0..<8, using: &generator)
            guard let error = try openCorrupted({ $0.main[position] ^= bit }) else { continue }
            found += 1
            #expect(error.description.contains(path), "byte \(position), bit \(bit), seed \(seed): \(error)")
        }
        #expect(found > 10, "most bytes of a page with rows are significant")
    }
}
