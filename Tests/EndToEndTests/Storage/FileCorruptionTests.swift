import Foundation
import TestSupport
import Testing

/// Torn writes and flipped bits in the files of a killed server must be harmless or be detected before the data is
/// served. They must never cause a wrong response or a crash.
@Suite("Corrupt files", .blocking)
struct FileCorruptionTests {
    private static let files = ["log.db", "log.db-wal", "tree.db", "tree.db-wal"]
    /// The number of bytes to flip in each file, one per run. Runs beyond the minimum happen only while few flips were
    /// detected.
    private static let minFlips = Soak.count(4, soak: maxFlips)
    private static let maxFlips = 40

    /// The result of starting a server on a corrupt directory.
    private enum Outcome {
        case served
        case rejected(String)
    }

    /// Starts a server and reads everything. It must either serve exactly the acknowledged writes as the same member,
    /// or exit with code 1 and an error that names the file.
    private func start(_ directory: String, naming file: String, _ ledger: Ledger, _ context: String) throws -> Outcome
    {
        let server = try Server(spawning: directory, flags: ["--auto-heal=false"])
        do {
            try server.waitUntilReady()
            let violations = try ledger.violations(on: server)
            #expect(violations.isEmpty, "\(context): \(violations.prefix(3).joined(separator: "\n"))")
            let members = try server.client().request("GET", "/v2/members").text
            #expect(members.components(separatedBy: "\"id\"").count == 2, "\(context): \(members)")
            server.kill()
            return .served
        } catch {
            let termination = server.child.wait(seconds: 5)
            #expect(
                termination == .exit(1),
                "\(context): \(termination.map { "\($0)" } ?? "still running, but \(error)"): \(server.log.suffix(400))"
            )
            let message = server.messages.last ?? ""
            #expect(message.contains("/member/" + file.prefix(while: { $0 != "-" })), "\(context): \(message)")
            return .rejected(message)
        }
    }

    /// Picks offsets spread evenly over the 4 KiB blocks that hold data.
    private func interestingOffsets(_ bytes: [UInt8], count: Int, _ generator: inout SeededGenerator) -> [Int] {
        let blocks = Files.dataBlocks(in: bytes)
        guard !blocks.isEmpty else { return [] }
        return (0..<count).map { number in
            let block = blocks[number * blocks.count / count]
            return Int.random(in: block..<min(block + 4096, bytes.count), using: &generator)
        }
    }

    @Test("A flipped byte is harmless or is detected before the data is served", arguments: files)
    func flippedByteIsDetectedOrHarmless(in file: String) throws {
        let testDir = try TestDirectory()
        let sample = try file == "log.db" ? Sample.medium() : Sample.short()
        let (directory, _) = try sample.copy(to: testDir("data"))
        let original = try Files.read(directory + "/member/" + file)
        var generator = SeededGenerator(seed: UInt64(getpid()))
        var flips = 0
        var rejected = 0
        var found = 0
        // The contents of `tree.db-wal` can be rebuilt from the log, so corruption there need not be reported.
        func areEnoughDetected() -> Bool { file == "tree.db-wal" || found >= max(flips, Self.minFlips) / 4 }
        let offsets = interestingOffsets(original, count: Self.maxFlips, &generator)
        for offset in offsets.shuffled(using: &generator) where flips < Self.minFlips || !areEnoughDetected() {
            flips += 1
            let flipped = original[offset] ^ UInt8.random(in: 1...255, using: &generator)
            let context = "\(file) at \(offset): \(original[offset]) became \(flipped)"
            Files.remove(directory)
            let (_, ledger) = try sample.copy(to: directory)
            try Files.overwrite(directory + "/member/" + file, at: offset, [flipped])
            let check = try Program.etcliteutl("check", directory)
            #expect([.exit(0), .exit(1), .exit(2)].contains(check.termination), "\(context): \(check.text)")
            found += check.succeeded ? 0 : 1
            let outcome = try start(directory, naming: file, ledger, context)
            if case .rejected = outcome {
                rejected += 1
                #expect(!check.succeeded, "\(context): the server rejects a directory that passes etcliteutl verify")
            } else if file == "log.db-wal" {
                #expect(
                    check.succeeded,
                    "\(context): the server accepts a directory that fails etcliteutl verify: \(check.text)")
            }
        }
        #expect(areEnoughDetected(), "only \(found) flips were detected; the offsets may be missing the data")
        print(
            "flipped bytes in \(file): of \(flips), check detected \(found) and start-up \(rejected); the rest were harmless"
        )
    }

    @Test("A changed member ID is detected")
    func changedMemberIDIsDetected() throws {
        let testDir = try TestDirectory()
        let (directory, ledger) = try Sample.short().copy(to: testDir("data"))
        let path = directory + "/member/log.db"
        let member = try Program.sqlite3(path, "select member_id from identity").text.trimmingCharacters(
            in: .whitespacesAndNewlines)
        let bytes = try Data(contentsOf: URL(fileURLWithPath: path))
        var start = bytes.startIndex
        var changed = 0
        while let range = bytes.range(of: Data(member.utf8), in: start..<bytes.endIndex) {
            try Files.overwrite(path, at: range.lowerBound, [bytes[range.lowerBound] == 0x31 ? 0x32 : 0x31])
            changed += 1
            start = range.upperBound
        }
        try #require(changed > 0)
        guard case .rejected = try self.start(directory, naming: "log.db", ledger, "a changed member id") else {
            Issue.record("the server runs with a changed member ID")
            return
        }
    }

    @Test("Unacknowledged garbage after the end of a WAL is discarded", arguments: [1, 24, 4096, 100_000])
    func garbageAfterEndOfWALIsIgnored(bytes: Int) throws {
        let testDir = try TestDirectory()
        var generator = SeededGenerator(seed: UInt64(bytes))
        for file in ["log.db-wal", "tree.db-wal"] {
            let (directory, ledger) = try Sample.short().copy(to: testDir(file))
            try Files.append(
                (0..<bytes).map { _ in .random(in: 0...255, using: &generator) }, to: directory + "/member/" + file)
            guard case .served = try start(directory, naming: file, ledger, "\(bytes) bytes of garbage after \(file)")
            else {
                Issue.record("\(bytes) bytes of garbage after \(file) prevent the start")
                continue
            }
        }
    }

    @Test("A truncated file is detected unless it loses no acknowledged write", arguments: files)
    func truncationIsDetectedOrLosesNothing(file: String) throws {
        let testDir = try TestDirectory()
        let (directory, ledger) = try Sample.short().copy(to: testDir("sound"))
        let server = try Server(directory)
        // Wait for the flush. The applied index in `tree.db` is what reveals that the log has lost the end of its WAL.
        #expect(
            try eventually {
                try Program.sqlite3(directory + "/member/tree.db", "select applied_index from state").text
                    == lastIndex(server)
            })
        server.kill()
        let size = Files.size(directory + "/member/" + file)
        for percent in [0, 1, 2, 20, 40, 60, 80, 95] {
            let corrupted = testDir("corrupt")
            try Files.copy(directory, to: corrupted)
            let length = size / 4096 * percent / 100 * 4096 + (percent % 2) * 100
            try Files.truncate(corrupted + "/member/" + file, to: length)
            let context = "\(file) truncated from \(size) to \(length) bytes"
            _ = try start(corrupted, naming: file.hasPrefix("log") ? "" : file, Ledger(ledger.snapshot), context)
            Files.remove(corrupted)
        }
    }

    @Test(
        "A corrupt vote or term fails both start-up and the check, with the file, location and reason",
        arguments: [
            ("vote = 'zz'", "table hard_state, vote"), ("vote = ''", "table hard_state, checksum"),
            ("vote = '1'", "table hard_state, checksum"),
            ("term = term + 1", "table hard_state, checksum"),
        ])
    func corruptHardStateFailsStartAndCheck(sql: String, at location: String) throws {
        let testDir = try TestDirectory()
        let (directory, _) = try Sample.short().copy(to: testDir("data"))
        let edit = try Program.sqlite3(directory + "/member/log.db", "update hard_state set \(sql)")
        try #require(edit.succeeded, "\(edit.text)")
        let server = try Server(spawning: directory)
        #expect(server.child.wait(seconds: 20) == .exit(1))
        let last = server.messages.last ?? ""
        #expect(
            last.contains("/member/log.db") && last.contains(location) && last.contains("is corrupt"), "\(server.log)")
        let check = try Program.etcliteutl("check", directory)
        #expect(check.termination == .exit(1) && check.text.contains(location), "\(check.text)")
    }

    private func lastIndex(_ server: Server) throws -> String {
        try Program.sqlite3(server.directory + "/member/log.db", "select max(\"index\") from log").text
    }
}
