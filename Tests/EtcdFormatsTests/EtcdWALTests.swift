import Codec
import EtcdProto
import Foundation
import Testing

@testable import EtcdFormats

@Suite("Overwritten entries in etcd's WAL")
struct EtcdWALTests {
    private func entries(_ indexes: ClosedRange<UInt64>, term: UInt64) throws -> [Etcdfiles_Record] {
        try indexes.map { index in
            var entry = Etcdfiles_Entry()
            var record = Etcdfiles_Record()
            entry.index = index
            entry.term = term
            record.data = try entry.serializedData()
            record.type = .entry
            return record
        }
    }

    private func snapshot(at index: UInt64, term: UInt64) throws -> [Etcdfiles_Record] {
        var mark = Etcdfiles_SnapshotMark()
        var record = Etcdfiles_Record()
        mark.index = index
        mark.term = term
        record.data = try mark.serializedData()
        record.type = .snapshot
        return [record]
    }

    /// Writes the records to a WAL, and returns the entries after index 4 as `index/term`.
    private func readBack(_ records: [Etcdfiles_Record]...) throws -> [String] {
        var file = Data()
        var crc = CRC32C()
        for var record in records.joined() {
            crc.update(Array(record.data))
            record.crc = crc.value
            let encoded = try record.serializedData()
            withUnsafeBytes(of: UInt64(encoded.count).littleEndian) { file.append(contentsOf: $0) }
            file.append(encoded)
        }
        let path = FileManager.default.temporaryDirectory.path + "/etclite-wal-\(UUID().uuidString)"
        try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: path) }
        try file.write(to: URL(fileURLWithPath: path + "/0.wal"))
        let log = try EtcdWAL(path, after: 4)
        return (0..<log.count).map { log.position(of: $0) }.map { "\($0.index)/\($0.term)" }
    }

    @Test
    func overwriteDropsLaterEntriesOnEitherSideOfSnapshot() throws {
        let old = try entries(1...6, term: 1)
        #expect(try readBack(old, entries(3...4, term: 2)) == [])
        #expect(try readBack(old, entries(4...5, term: 2)) == ["5/2"])
        #expect(try readBack(old, entries(6...6, term: 2)) == ["5/1", "6/2"])
    }

    @Test
    func snapshotDropsLaterEntriesOnlyIfTheirTermIsOlder() throws {
        let old = try entries(1...6, term: 1)
        #expect(try readBack(old, snapshot(at: 4, term: 2)) == [])
        #expect(try readBack(old, snapshot(at: 4, term: 1)) == ["5/1", "6/1"])
    }
}
