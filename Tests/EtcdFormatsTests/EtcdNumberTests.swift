import EtcdProto
import Foundation
import MVCC
import StorageFiles
import Testing

@testable import EtcdFormats

@Suite("etcd files with numbers out of range")
struct EtcdNumberTests {
    /// Writes the changes to a bbolt file, and reads back the latest revision and the keys.
    private func readBack(_ changes: [KeyValue]) throws -> (revision: Int64, keys: [KeyValue]) {
        var writer = try SnapshotWriter()
        var bytes = [UInt8]()
        for change in changes { bytes += try writer.add(change, isDeletion: false) }
        return try read(bytes, rest: writer.finish(leases: [], compacted: 0))
    }

    private func read(_ start: [UInt8], rest: (end: [UInt8], beginning: [UInt8])) throws -> (
        revision: Int64, keys: [KeyValue]
    ) {
        let path = FileManager.default.temporaryDirectory.path + "/etclite-snapshot-\(UUID().uuidString)"
        defer { try? FileManager.default.removeItem(atPath: path) }
        try Data(rest.beginning + (start + rest.end).dropFirst(rest.beginning.count)).write(
            to: URL(fileURLWithPath: path))
        var keys = try MVCCDatabase(path).keys()
        var found = [KeyValue]()
        while let key = try keys.next() { found.append(key) }
        return (keys.revision, found)
    }

    @Test(arguments: [Int64.min, -1, 0, .max])
    func keyWithOutOfRangeNumberIsCorrupt(number: Int64) {
        for (created, version) in [(number, 1), (2, number)] {
            let key = KeyValue(key: [1], created: created, modified: 2, version: version)
            #expect(throws: StorageError.self) { try readBack([key]) }
        }
    }

    @Test
    func revisionBumpMarkerIsNotAKey() throws {
        var file = BoltFileWriter()
        file.put([0, 0, 0, 0, 0, 0, 0, 9, UInt8(ascii: "_"), 0, 0, 0, 0, 0, 0, 0, 0], [])
        file.endBucket("key")
        let found = try read([], rest: file.finish())
        #expect(found.revision == 9 && found.keys.isEmpty)
    }

    @Test
    func loggedLeaseGrantFollowsEtcdTTLLimits() throws {
        func effect(_ seconds: Int64) throws -> EntryEffect {
            var request = Etcdfiles_InternalRaftRequest()
            var entry = Etcdfiles_Entry()
            request.leaseGrant.id = 7
            request.leaseGrant.ttl = seconds
            entry.data = try request.serializedData()
            return try EntryEffect(entry, of: "wal")
        }
        #expect(try effect(.min) == .mvcc(.grant(lease: 7, seconds: 1)))
        #expect(try effect(9_000_000_001) == .nothing)
    }
}
