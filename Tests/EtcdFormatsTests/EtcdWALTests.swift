import Codec
import EtcdProto
import Foundation
import Testing

@testable import EtcdFormats

@Suite("Overwritten entries in etcd's WAL")
struct EtcdWALTests {
    private func entries(_ indexes: ClosedRange<UInt64>, term: UInt64) throws -> [Etcdfiles_Record] {
        try indexes.map { index in
            var (entry, record) = (Etcdfiles_Entry(), Etcdfiles_Record())
            (entry.index, entry.term) = (index, term)
            (record.type, record.data) = (.entry, try entry.serializedData())
            return record
        }
    }

    private func snapshot(at index: UInt64, term: UInt64) throws -> [Etcdfiles_Record] {
        var (mark, record) = (Etcdfiles_SnapshotMark(), Etcdfiles_Record())
        (mark.index, mark.term) = (index, term)
        (record.type, record.data) = (.snapshot, try mark.serializedData())
        return [record]
    }

    /// Writes the records to a WAL, and returns the entries after index 4 as `index/term`.
    private func readBack(_ records: [Etcdfiles_Record]...) throws -> [String] {
        var (file, crc) = (Data(), CRC32C())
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
