import Foundation
import MVCC
import StorageFiles
import TestSupport
import Testing
import V2Store

@testable import EtcdFormats

/// The data directory of a real etcd 3.4. It has 12 writes to each store, alternating and partly to the same keys, one
/// deletion in each store, one key with a TTL, and a lease. The snapshot is at index 21. The trailing zeros of the WAL
/// were removed.
private final class EtcdDirectory {
    let path = FileManager.default.temporaryDirectory.path + "/etclite-etcd-\(UUID().uuidString)"
    var database: String { path + "/member/snap/db" }
    var log: String { path + "/member/wal/0000000000000000-0000000000000000.wal" }
    var snapshot: String { path + "/member/snap/0000000000000002-0000000000000015.snap" }

    init() throws {
        try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
        let tar = Process()
        tar.executableURL = URL(fileURLWithPath: "/bin/tar")
        tar.arguments = [
            "-xzf", URL(fileURLWithPath: #filePath).deletingLastPathComponent().path + "/etcd-3.4.tar.gz", "-C", path,
        ]
        try tar.run()
        tar.waitUntilExit()
        try #require(tar.terminationStatus == 0)
    }

    deinit { try? FileManager.default.removeItem(atPath: path) }

    func entries() throws -> [String] {
        let log = try EtcdWAL(path + "/member/wal", after: LatestSnapshot(path + "/member/snap").index)
        return try (0..<log.count).map { offset in
            let (index, effect) = try log.effect(of: offset)
            return "\(index) \(effect)"
        }
    }

    func keys() throws -> [KeyValue] {
        var keys = try MVCCDatabase(database).keys()
        var found: [KeyValue] = []
        while let key = try keys.next() { found.append(key) }
        return found
    }
}

@Suite("Reading and writing etcd's file formats")
struct EtcdFormatTests {
    private let directory: EtcdDirectory

    init() throws { directory = try EtcdDirectory() }

    @Test("The v3 database yields its history in revision order, the latest revision (a deletion) and the leases")
    func v3DatabaseYieldsHistoryRevisionAndLeases() throws {
        let database = try MVCCDatabase(directory.database)
        #expect(try database.keys().revision == 14)
        #expect(database.leases.map(\.seconds) == [500] && !database.auth.isEnabled && database.alarms.isEmpty)
        let keys = try directory.keys()
        #expect(keys.map(\.modified) == Array(2...14))
        #expect(keys.suffix(2).map { String(decoding: $0.key, as: UTF8.self) } == ["k2", "k1"])
        #expect(keys.last == KeyValue(key: Array("k1".utf8), modified: 14), "the deletion at the latest revision")
        #expect(
            keys.contains(KeyValue(key: Array("k3".utf8), value: Array("v8".utf8), created: 4, modified: 9, version: 2))
        )
        #expect(!BoltFile.isBoltFile(directory.log) && BoltFile.isBoltFile(directory.database))
    }

    @Test("The v2 store is read from a snapshot and the log entries after it")
    func v2StoreIsReadFromSnapshotAndLog() throws {
        let snapshot = try LatestSnapshot(directory.path + "/member/snap")
        #expect(snapshot.index == 21 && snapshot.term == 2)
        let key = try #require(snapshot.store?.nodes.first { $0.path.text == "/1/a/k1" }?.node)
        #expect(key == TreeNode(isDirectory: false, value: Array("6".utf8), created: 9, modified: 9))
        let entries = try directory.entries()
        #expect(entries.indices.allSatisfy { entries[$0].hasPrefix("\(22 + $0) ") } && entries.count > 9, "\(entries)")
        #expect(
            entries.contains {
                $0.contains("Operation.set") && $0.contains("expiration: Optional(1898105051888644848)")
            },
            "\(entries)")
    }

    @Test(
        "A v2 snapshot keeps names that differ only in Unicode normalization, allows any depth, and rejects invalid JSON"
    )
    func v2SnapshotKeepsByteNamesAndRejectsInvalidJSON() throws {
        func node(_ children: String) -> String {
            #"{"Path":"/x","CreatedIndex":3,"ModifiedIndex":4,"ExpireTime":"0001-01-01T00:00:00Z","Value":"<\u00e9\n\ud83d\ude00>","Children":\#(children)}"#
        }
        let names = #"{"\u00e9":\#(node("null")),"e\u0301":\#(node("null")), "empty":\#(node("{}"))}"#
        let found = try V2StoreSnapshot(
            Array(#"{"Stats":{"a":[1,{"b":"}"}]},"Root":\#(node(names)),"CurrentIndex":9}"#.utf8))
        #expect(found.index == 9 && found.nodes.map(\.node.isDirectory) == [false, false, true])
        #expect(
            found.nodes.map { Array($0.path.bytes) } == [
                Array("/\u{e9}".utf8), Array("/e\u{301}".utf8), Array("/empty".utf8),
            ])
        #expect(found.nodes.first?.node.value == Array("<\u{e9}\n\u{1f600}>".utf8))
        let deep = String(repeating: #"{"Children":{"a":"#, count: 5000) + "{}" + String(repeating: "}}", count: 5000)
        #expect(try V2StoreSnapshot(Array(#"{"Root":\#(deep)}"#.utf8)).nodes.count == 5000)
        for text in [
            "", "{", "{}", "[]", #"{"Root":{"Children":{"a":1}}}"#, #"{"Root":{"Value":"\u12"#,
            #"{"Root":{"Other":[}}"#,
            #"{"Root":{}"#,
        ] {
            #expect(throws: StorageError.self) { try V2StoreSnapshot(Array(text.utf8)) }
        }
    }

    @Test("An unpaired surrogate in a v2 snapshot becomes U+FFFD, and the escape after it is kept")
    func unpairedSurrogateKeepsNextEscape() throws {
        let found = try V2StoreSnapshot(
            Array(#"{"Root":{"Children":{"a":{"Value":"\ud83d\u0041","Children":null}}}}"#.utf8))
        #expect(found.nodes.first?.node.value == Array("\u{fffd}A".utf8))
    }

    @Test("A corrupt or truncated database causes no crash or hang")
    func corruptDatabaseNeverCrashesOrHangs() throws {
        let bytes = try Data(contentsOf: URL(fileURLWithPath: directory.database))
        // An odd step reaches every byte of an aligned field.
        for offset in stride(from: 0, to: bytes.count, by: Soak.count(61, soak: 3)) {
            var corrupted = bytes
            corrupted[offset] ^= UInt8(truncatingIfNeeded: 1 << (offset % 8)) | UInt8(truncatingIfNeeded: offset)
            try corrupted.write(to: URL(fileURLWithPath: directory.database))
            _ = try? directory.keys()
        }
        for length in stride(from: 0, to: bytes.count, by: 777) {
            try bytes.prefix(length).write(to: URL(fileURLWithPath: directory.database))
            _ = try? directory.keys()
        }
    }

    @Test("A corrupt WAL is rejected, a torn tail is ignored, and a corrupt snapshot is skipped")
    func walCorruptionIsRejectedAndTornTailIsIgnored() throws {
        let whole = try directory.entries()
        let bytes = try Data(contentsOf: URL(fileURLWithPath: directory.log))
        for offset in stride(from: 8, to: bytes.count - 32, by: Soak.count(37, soak: 7)) {
            var corrupted = bytes
            corrupted[offset] ^= 0x10
            try corrupted.write(to: URL(fileURLWithPath: directory.log))
            guard let found = try? directory.entries() else { continue }
            // Corrupt padding, and a length that points past the end of the file, go undetected.
            #expect(whole.starts(with: found), "byte \(offset): \(found)")
        }
        // Simulate a last sector that never reached the disk.
        try (bytes.prefix(bytes.count / 512 * 512) + Data(count: 4096)).write(to: URL(fileURLWithPath: directory.log))
        let rest = try directory.entries()
        #expect(whole.starts(with: rest) && rest.count < whole.count && !rest.isEmpty, "\(rest)")
        try Data(bytes.prefix(200) + Data(count: 4096)).write(to: URL(fileURLWithPath: directory.log))
        #expect(throws: StorageError.self, "the log ends before the snapshot") { try directory.entries() }
        try FileManager.default.removeItem(atPath: directory.log)
        #expect(throws: StorageError.self, "there are no WAL files") { try directory.entries() }

        try bytes.write(to: URL(fileURLWithPath: directory.log))
        var snapshot = try Data(contentsOf: URL(fileURLWithPath: directory.snapshot))
        snapshot[snapshot.count / 2] ^= 1
        try snapshot.write(to: URL(fileURLWithPath: directory.snapshot))
        let all = try directory.entries()
        #expect(all.first?.hasPrefix("1 ") == true && all.suffix(whole.count) == whole[...])
    }

    /// A branch page holds 123 children.
    @Test("A written snapshot reads back, and has no single-child branch, on which bbolt would panic")
    func writtenSnapshotRoundTripsWithoutSingleChildBranch() throws {
        for count in [1, 2, 3, 122, 123, 124, 125, 247] {
            var snapshot = try SnapshotWriter()
            var bytes: [UInt8] = []
            // Three changes fit in a page.
            for revision in 1...Int64(count * 3) {
                bytes += try snapshot.add(
                    KeyValue(
                        key: [7], value: [UInt8](repeating: 1, count: 1200), created: 1, modified: revision,
                        version: revision),
                    isDeletion: false)
            }
            let (end, beginning) = try snapshot.finish(leases: [(5, 60)], compacted: 1)
            bytes += end
            bytes.replaceSubrange(..<beginning.count, with: beginning)
            let path = FileManager.default.temporaryDirectory.path + "/etclite-snapshot-\(UUID().uuidString)"
            defer { try? FileManager.default.removeItem(atPath: path) }
            try Data(bytes).write(to: URL(fileURLWithPath: path))
            #expect(try SnapshotSummary(path).revision == count * 3)
            let database = try MVCCDatabase(path)
            #expect(database.leases.map(\.id) == [5])
            var keys = try database.keys()
            var versions = [Int64]()
            while let key = try keys.next() { versions.append(key.version) }
            #expect(versions == Array(1...Int64(count * 3)) && keys.compacted == 1)
            // Bytes 8 and 10 of a page header are the page type and the element count.
            let branches = stride(from: 0, to: bytes.count, by: 4096).filter { bytes[$0 + 8] == 1 }
            #expect(branches.isEmpty == (count == 1) && branches.allSatisfy { bytes[$0 + 10] > 1 }, "\(count) leaves")
        }
    }
}
