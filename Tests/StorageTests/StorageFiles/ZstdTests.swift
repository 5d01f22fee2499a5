import Foundation
import StorageFiles
import TestSupport
import Testing

@Suite("Compressed files")
struct ZstdTests {
    private let directory: TemporaryDirectory
    private static let magic = Array("SQLite format 3\0".utf8)

    init() throws { directory = try TemporaryDirectory() }

    private func convert(_ bytes: [UInt8], _ body: (String, String, CancellationToken?) throws -> Void) throws
        -> [UInt8]
    {
        try FileOperations.remove(directory.file("out"))
        try Data(bytes).write(to: URL(fileURLWithPath: directory.file("in")))
        try body(directory.file("in"), directory.file("out"), nil)
        return Array(try Data(contentsOf: URL(fileURLWithPath: directory.file("out"))))
    }

    private func expectRejected(
        _ bytes: [UInt8], _ reason: String = "", sourceLocation: SourceLocation = #_sourceLocation
    ) {
        let text =
            #expect(throws: StorageError.self, sourceLocation: sourceLocation) { try convert(bytes, Zstd.decompress) }?
            .description ?? ""
        #expect(
            text.contains(directory.file("in")) && (reason.isEmpty || text.contains(reason)), "\(text)",
            sourceLocation: sourceLocation)
        #expect(!FileOperations.exists(directory.file("out")), sourceLocation: sourceLocation)
    }

    @Test(arguments: [0, (1 << 18) - 16, 600_000])
    func decompressionRestoresTheFile(randomBytes: Int) throws {
        var random = SeededGenerator(seed: 1)
        let plain = Self.magic + random.bytes(randomBytes) + [UInt8](repeating: 7, count: 1 << 20)
        let compressed = try convert(plain, Zstd.compress)
        let isSame = try convert(compressed, Zstd.decompress) == plain
        #expect(isSame && compressed.count < plain.count / 2)
    }

    @Test func truncatedChangedOrExtendedFileIsRejected() throws {
        let frame = try convert(Self.magic + Array(0..<50), Zstd.compress)
        for count in frame.indices { expectRejected(Array(frame[..<count]), "truncated") }
        var changed = frame
        changed[frame.count - 6] ^= 1
        expectRejected(changed)
        expectRejected(frame + frame, "other data follows")
        expectRejected(try convert([UInt8](repeating: 0, count: 1 << 20), Zstd.compress), "SQLite")
    }

    @Test func bombIsRejected() {
        /// A raw block, then run-length blocks of 128 KiB (RFC 8878, §3.1.1).
        func bomb(declaring size: UInt64?, windowLog: UInt8 = 17) -> [UInt8] {
            var bytes: [UInt8] = [0x28, 0xb5, 0x2f, 0xfd, size == nil ? 0 : 0xc0, (windowLog - 10) << 3]
            if let size { bytes += withUnsafeBytes(of: size.littleEndian) { Array($0) } }
            bytes += [0x80, 0, 0] + Self.magic
            for _ in 0..<1000 { bytes += [0x02, 0, 0x10, 0] }
            return bytes
        }
        expectRejected(bomb(declaring: 1 << 61), "expands to")
        expectRejected(bomb(declaring: 1 << 20), "beyond the size")
        expectRejected(bomb(declaring: nil), "does not declare")
        expectRejected(bomb(declaring: 1 << 20, windowLog: 31), "memory")
    }
}
