import Codec
import EtcdFormats
import EtcdProto
import Foundation
import MVCC
import Recovery
import SwiftProtobuf

/// The targets for a data directory of etcd. `EtcdDirectory` describes their input.
extension FuzzTarget {
    /// Reads the bbolt file, the snapshot and the WAL, each whether or not the others are valid.
    static let etcdFiles = FuzzTarget(name: "etcd-files", seeds: EtcdDirectory.seeds) { input in
        try withScratchDirectory { path in
            try EtcdDirectory.write(input, to: path)
            let database: Void? = try? readDatabase(path + "/member/snap/db")
            let snapshot = try? LatestSnapshot(path + "/member/snap")
            let log: Void? = try? readLog(path + "/member/wal", after: snapshot?.index ?? 0)
            return database != nil && snapshot != nil && log != nil
        }
    }

    /// Imports the directory, which is much slower than reading it. Then checks the result, which must not crash.
    static let etcdImport = FuzzTarget(name: "etcd-import", seeds: EtcdDirectory.seeds) { input in
        try withScratchDirectory { path in
            try EtcdDirectory.write(input, to: path + "/etcd")
            return try restoreAndCheck(path + "/etcd", into: path + "/restored") != nil
        }
    }
}

private func readDatabase(_ path: String) throws {
    try? SnapshotDigest.verify(path)
    _ = try? SnapshotSummary(path)
    var keys = try MVCCDatabase(path).keys()
    while try keys.next() != nil {}
}

private func readLog(_ path: String, after index: UInt64) throws {
    let log = try EtcdWAL(path, after: index)
    var stores = MemoryStores()
    for position in 0..<log.count {
        switch try log.effect(of: position).effect {
        case .v2(let command, let time): stores.apply(command, at: time)
        case .mvcc(let command): stores.apply(command)
        default: break
        }
    }
}

/// A data directory of etcd made from an input, with the checksums that a fuzzer could not guess.
///
/// Record 0 is the bbolt file, in which a zero byte followed by `n` stands for `n + 1` zeros. Record 1 is the JSON of
/// the v2 store in a snapshot at index 1. Each further record is one byte and data for the WAL: the byte is the type of
/// a WAL record, or zero for data that is appended without framing.
enum EtcdDirectory {
    static func write(_ input: [UInt8], to path: String) throws {
        for subdirectory in ["snap", "wal"] {
            try FileManager.default.createDirectory(
                atPath: "\(path)/member/\(subdirectory)", withIntermediateDirectories: true)
        }
        let records = Records.split(input)
        let files = [
            "snap/db": database(records.first ?? []), "snap/1.snap": try snapshot(records.dropFirst().first ?? []),
            "wal/0.wal": try log(records.dropFirst(2)),
        ]
        for (name, contents) in files where !contents.isEmpty {
            try Data(contents).write(to: URL(fileURLWithPath: "\(path)/member/\(name)"))
        }
    }

    private static func database(_ packed: [UInt8]) -> [UInt8] {
        var file = [UInt8]()
        var rest = packed.makeIterator()
        while let byte = rest.next() { file += repeatElement(byte, count: byte == 0 ? Int(rest.next() ?? 0) + 1 : 1) }
        // The FNV-1a checksums of both meta pages.
        for start in [16, 4096 + 16] where start + 64 <= file.count {
            let sum = file[start..<start + 56].reduce(0xcbf2_9ce4_8422_2325 as UInt64) {
                ($0 ^ UInt64($1)) &* 0x100_0000_01b3
            }
            file.replaceSubrange(start + 56..<start + 64, with: sum.inLittleEndian)
        }
        return file
    }

    private static func packed(_ file: [UInt8]) -> [UInt8] {
        var packed = [UInt8]()
        var rest = file[...]
        while let byte = rest.first {
            let zeros = rest.prefix(256).prefix { $0 == 0 }.count
            packed += zeros == 0 ? [byte] : [0, UInt8(zeros - 1)]
            rest = rest.dropFirst(max(zeros, 1))
        }
        return packed
    }

    private static func snapshot(_ json: [UInt8]) throws -> [UInt8] {
        if json.isEmpty { return [] }
        var snapshot = Etcdfiles_Snapshot()
        var file = Etcdfiles_SnapshotFile()
        var crc = CRC32C()
        snapshot.data = Data(json)
        snapshot.metadata.index = 1
        snapshot.metadata.term = 1
        let data: [UInt8] = try snapshot.serializedBytes()
        crc.update(data)
        file.crc = crc.value
        file.data = Data(data)
        return try file.serializedBytes()
    }

    private static func log(_ records: ArraySlice<[UInt8]>) throws -> [UInt8] {
        var file = [UInt8]()
        var crc = CRC32C()
        for input in records {
            let type = Int(input.first ?? 0)
            let data = Array(input.dropFirst())
            guard type != 0 else {
                file += data
                continue
            }
            var record = Etcdfiles_Record()
            record.type = Etcdfiles_Record.Kind(rawValue: type) ?? .entry
            if record.type != .crc { crc.update(data) }
            record.crc = crc.value
            record.data = Data(data)
            let encoded: [UInt8] = try record.serializedBytes()
            file += UInt64(encoded.count).inLittleEndian + encoded
        }
        return file
    }

    static func seeds() throws -> [[UInt8]] {
        let store = """
            {"Root":{"Children":{"1":{"CreatedIndex":1,"ModifiedIndex":1,"Children":{"a":{"CreatedIndex":2,"ModifiedIndex":3,\
            "ExpireTime":"2030-01-02T03:04:05.678+01:00","Value":"\\u00e4\\ud83d\\ude00\\n","Children":null}}}}},\
            "CurrentIndex":3,"Stats":{"a":[1]}}
            """
        let txn = ExampleCall.all.first { $0.path == "kv/txn" }?.json ?? "{}"
        let requests = [
            #"{"v2":{"method":"UFVU","path":"LzEvYg==","val":"dg==","expiration":9,"prev_exist":false}}"#,
            #"{"v2":{"method":"U1lOQw==","time":10}}"#, #"{"lease_grant":{"ID":8,"TTL":60}}"#,
            #"{"put":{"key":"YQ==","lease":8}}"#, #"{"txn":\#(txn)}"#, #"{"lease_revoke":{"ID":7}}"#,
            #"{"cluster_version_set":{"ver":"3.5.0"}}"#,
        ]
        var change = Etcdfiles_ConfChange()
        change.nodeID = 1
        change.context = Data(#"{"id":1,"peerURLs":["http://a:2380"],"name":"a"}"#.utf8)
        let bodies =
            try [change.serializedData()]
            + requests.map { try Etcdfiles_InternalRaftRequest(jsonString: $0).serializedData() }
        let entries: [[UInt8]] = try bodies.enumerated().map { position, body in
            var entry = Etcdfiles_Entry()
            entry.type = position == 0 ? .confChange : .normal
            entry.term = 1
            entry.index = UInt64(position + 1)
            entry.data = body
            let encoded: [UInt8] = try entry.serializedBytes()
            return [2] + encoded
        }
        // The initial checksum, the ids, and a hard state that commits all entries.
        let log: [[UInt8]] = [[4], [1, 8, 1, 16, 9], [3, 8, 1, 24, 8]] + entries
        return [
            Records.join([try seedDatabase(changes: 3), []] + log),
            Records.join([try seedDatabase(changes: 3), bytes(store)] + log + [[0, 9, 0, 0, 0, 0, 0, 0, 0, 8]]),
            Records.join([try seedDatabase(changes: 12), []] + log.prefix(4)),
        ]
    }

    /// A bbolt file whose `consistent_index` is 1. Twelve changes need a branch page.
    private static func seedDatabase(changes: Int64) throws -> [UInt8] {
        var writer = try SnapshotWriter()
        var file = [UInt8]()
        for number in 1...changes {
            let value = [UInt8](repeating: 0, count: changes > 3 ? 500 : 1)
            let key = [0x60 + UInt8(number)]
            let state = KeyValue(key: key, value: value, created: 2, modified: number + 1, version: 1, lease: 7)
            file += try writer.add(state, isDeletion: number == 3)
        }
        let (end, beginning) = try writer.finish(leases: [(id: 7, seconds: 60)], compacted: 2)
        file += end
        file.replaceSubrange(..<beginning.count, with: beginning)
        // The writer has no way to set the index, so the key of the finished compaction is overwritten with it.
        if let offset = file.firstRange(of: bytes("finishedCompactRev"))?.lowerBound {
            file.replaceSubrange(offset..<offset + 24, with: bytes("consistent_index") + UInt64(1).inBigEndian)
            // The lengths of its key and value.
            file.replace([18, 0, 0, 0, 17, 0, 0, 0], with: [16, 0, 0, 0, 8, 0, 0, 0], maxReplacements: 1)
        }
        return packed(file)
    }
}
