import Foundation
import StorageFiles
import TestSupport
import Testing

@testable import EtcdFormats

@Suite("Copying a bbolt file that changes")
struct LiveBoltCopyTests {
    /// Overwrites the file in place, as etcd does.
    private func write(_ keys: Range<Int>, to path: String) throws {
        var writer = BoltFileWriter()
        for key in keys { writer.put(key.bigEndianBytes + [UInt8](repeating: 0, count: 400), [1]) }
        writer.endBucket("key")
        let (end, beginning) = writer.finish()
        try Data(beginning + end.dropFirst(beginning.count)).write(to: URL(fileURLWithPath: path))
    }

    private func keys(of file: BoltFile) throws(StorageError) -> [Int] {
        var pairs = try file.pairs(in: "key")
        var keys = [Int]()
        while let pair = try pairs.next() { keys.append(pair.key.bigEndian(at: 0) ?? -1) }
        return keys
    }

    @Test func copyContinuesAfterItsLastKeyWhenAllPagesHaveMoved() throws {
        let directory = try TemporaryDirectory()
        let path = directory.path + "/db"
        try write(0..<700, to: path)
        var copy = try LiveBoltCopy(path)
        var bytes = try copy.next() ?? []
        try write(100..<1500, to: path)
        while let more = try copy.next() { bytes += more }
        let (end, beginning) = copy.finish()
        try Data(beginning + (bytes + end).dropFirst(beginning.count)).write(
            to: URL(fileURLWithPath: directory.path + "/copy"))
        #expect(try keys(of: BoltFile(directory.path + "/copy")) == Array(0..<1500))
    }

    @Test func readThatOverlapsAChangeIsRepeated() throws {
        let directory = try TemporaryDirectory()
        try write(0..<100, to: directory.path + "/db")
        let found = try LiveBoltCopy.read(directory.path + "/db") { file, attempt throws(StorageError) in
            if attempt == 0 { try? write(0..<200, to: directory.path + "/db") }
            return try keys(of: file)
        }
        #expect(found == Array(0..<200))
    }
}
