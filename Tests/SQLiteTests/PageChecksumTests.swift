import SQLite
import TestSupport
import Testing

@Suite("Page checksums")
struct PageChecksumTests {
    private let directory: TemporaryDirectory
    private let path: String
    /// The contents of the file after a checkpoint, with an empty WAL.
    private let intact: [UInt8]
    private static let pageBytes = 4096

    init() throws {
        directory = try TemporaryDirectory()
        path = directory.file("tree.db")
        let connection = try Connection(path, as: .stateWriter)
        try connection.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, value TEXT) STRICT")
        try connection.transaction { () throws(StorageError) in
            for number in 0..<300 {
                try connection.execute("INSERT INTO t VALUES (\(number), '\(String(repeating: "v", count: 60))')")
            }
            // A value that does not fit in its page gets overflow pages.
            try connection.execute("INSERT INTO t VALUES (1000, '\(String(repeating: "w", count: 9000))')")
        }
        try connection.checkpoint(.truncate)
        connection.close()
        intact = try Files.read(path)
    }

    /// Reads every row from a copy of the file to which `change` was applied.
    private func readModifiedCopy(_ change: (inout [UInt8]) -> Void) throws -> (rows: String?, error: StorageError?) {
        let copy = directory.file("copy.db")
        var bytes = intact
        change(&bytes)
        try Files.write(bytes, to: copy)
        try Files.write([], to: copy + "-wal")
        do throws(StorageError) {
            let reader = try Connection(copy, as: .reader)
            return (try reader.text("SELECT count(*) || ' ' || sum(length(value)) || ' ' || min(value) FROM t"), nil)
        } catch {
            return (nil, error)
        }
    }

    @Test func fileWithSmallPagesGrowsWithoutLosingOne() throws {
        let small = directory.file("small.db")
        try Connection.execute("PRAGMA page_size=1024; CREATE TABLE t(value)", in: small, as: .segmentWriter)
        let writer = try Connection(small, as: .stateWriter)
        #expect(try writer.pageBytes() == 1024 && writer.hasPageChecksums)
        for _ in 0..<12 {
            try writer.execute("INSERT INTO t VALUES (randomblob(900))")
            try writer.checkpoint(.truncate)
        }
        try writer.copy(to: directory.file("copy.db"))
        writer.close()
        for file in [small, directory.file("copy.db")] {
            #expect(try Connection(file, as: .reader).text("PRAGMA integrity_check") == "ok")
        }
    }

    @Test("An intact file is read")
    func intactFileIsRead() throws {
        let (rows, error) = try readModifiedCopy { _ in }
        #expect(error == nil)
        #expect(rows == "301 27000 " + String(repeating: "v", count: 60))
        #expect(intact[20] == 8, "eight bytes of each page are reserved")
    }

    @Test(
        "A flipped byte in the pointer map is detected by an integrity check and by a vacuum",
        arguments: [0, 3000, 4090])
    func corruptPointerMapIsDetectedByCheckAndVacuum(offset: Int) throws {
        let copy = directory.file("copy.db")
        var bytes = intact
        bytes[Self.pageBytes + offset] ^= 1
        try Files.write(bytes, to: copy)
        let reader = try Connection(copy, as: .reader)
        let verdict = (try? reader.text("PRAGMA integrity_check(1)")) ?? "an error"
        #expect(verdict != "ok")
        reader.close()
        let writer = try Connection(copy, as: .stateWriter)
        let error = #expect(throws: StorageError.self) {
            try writer.execute("DELETE FROM t WHERE id < 290; PRAGMA incremental_vacuum(4)")
        }
        #expect(
            error?.isCorruption == true && error?.corruptionReason == "the checksum of page 2 is wrong",
            "\(error?.description ?? "")")
    }

    @Test("A flipped byte in any page is reported with the page number")
    func corruptPageIsReportedWithItsNumber() throws {
        var generator = SeededGenerator(seed: 11)
        let pages = intact.count / Self.pageBytes
        #expect(pages > 8)
        // Page 2 is the pointer map, which only a vacuum reads.
        for page in 0..<pages where page != 1 {
            // The first byte, a random one, the last data byte, and both ends of the checksum.
            let inside = Int.random(in: 100..<(Self.pageBytes - 8), using: &generator)
            for offset in [page == 0 ? 100 : 0, inside, Self.pageBytes - 9, Self.pageBytes - 8, Self.pageBytes - 1] {
                let (rows, error) = try readModifiedCopy {
                    $0[page * Self.pageBytes + offset] ^= 1 << UInt8.random(in: 0..<8, using: &generator)
                }
                #expect(rows == nil, "page \(page + 1), byte \(offset)")
                #expect(error?.isCorruption == true, "page \(page + 1), byte \(offset): \(error?.description ?? "")")
                #expect(
                    error?.corruptionReason == "the checksum of page \(page + 1) is wrong",
                    "page \(page + 1), byte \(offset): \(error?.corruptionReason ?? "")")
            }
        }
    }

    @Test("Corruption of any header byte is detected, including the one that enables checksums")
    func corruptionOfAnyHeaderByteIsDetected() throws {
        for offset in 0..<100 {
            for bit: UInt8 in [1, 0x80] {
                let (rows, error) = try readModifiedCopy { $0[offset] ^= bit }
                #expect(
                    rows == nil && error?.isCorruption == true, "byte \(offset): \(error?.description ?? "no error")")
            }
        }
    }

    @Test(
        "A file whose reserved-bytes field is corrupt is reported, not read without checksums",
        arguments: [1, 2, 4, 8, 128])
    func lostChecksumFlagIsReported(bit: UInt8) throws {
        // No large values, with which SQLite would notice by itself. These pages parse the same with and without
        // reserved bytes.
        let small = directory.file("small.db")
        let connection = try Connection(small, as: .stateWriter)
        try connection.execute(
            "CREATE TABLE t(id INTEGER PRIMARY KEY, value TEXT) STRICT; INSERT INTO t VALUES (1, 'v')")
        try connection.checkpoint(.truncate)
        connection.close()
        var bytes = try Files.read(small)
        bytes[20] ^= bit
        try Files.write(bytes, to: small)
        for profile: ConnectionProfile in [.reader, .immutable, .stateWriter] {
            let error = try #require(throws: StorageError.self) {
                try Connection(small, as: profile).text("SELECT value FROM t")
            }
            #expect(error.isCorruption, "\(profile): \(error)")
        }
    }

    @Test("Swapped pages are reported")
    func swappedPagesAreReported() throws {
        let (rows, error) = try readModifiedCopy { bytes in
            let size = Self.pageBytes
            let third = Array(bytes[(2 * size)..<(3 * size)])
            let fourth = Array(bytes[(3 * size)..<(4 * size)])
            bytes.replaceSubrange((2 * size)..<(3 * size), with: fourth)
            bytes.replaceSubrange((3 * size)..<(4 * size), with: third)
        }
        #expect(rows == nil)
        #expect(error?.isCorruption == true)
    }

    @Test("A file created without checksums is read and written without them")
    func fileWithoutChecksumsIsReadAndWritten() throws {
        let plain = directory.file("plain.db")
        let creator = try Connection(plain, as: .durableWriter)
        try creator.execute("CREATE TABLE t(a TEXT)")
        try creator.checkpoint(.truncate)
        creator.close()
        #expect(try Files.read(plain)[20] == 0)
        let writer = try Connection(plain, as: .stateWriter)
        try writer.execute("INSERT INTO t VALUES ('x')")
        try writer.checkpoint(.truncate)
        writer.close()
        #expect(try Connection(plain, as: .reader).text("SELECT a FROM t") == "x")
    }

    @Test(
        "The sqlite3 shell reads the file",
        .enabled(if: Shell.path != nil, "needs the sqlite3 command (apt-get install sqlite3)")
    )
    func sqliteShellReadsFile() throws {
        #expect(
            try Shell.run(path, "PRAGMA integrity_check; SELECT count(*), sum(length(value)) FROM t")
                == "ok\n301|27000\n")
    }
}

extension StorageError {
    fileprivate var corruptionReason: String? { if case .corrupted(_, _, let reason) = self { reason } else { nil } }
}
