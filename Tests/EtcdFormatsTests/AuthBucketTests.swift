import Auth
import Foundation
import MVCC
import Testing

@testable import EtcdFormats

@Suite("Users and roles in etcd's database")
struct AuthBucketTests {
    private func readBack(_ store: V3AuthStore) throws -> V3AuthStore {
        var snapshot = try SnapshotWriter(auth: store)
        var (bytes, beginning) = try snapshot.finish(leases: [], compacted: 0)
        bytes.replaceSubrange(..<beginning.count, with: beginning)
        let path = FileManager.default.temporaryDirectory.path + "/etclite-auth-\(UUID().uuidString)"
        defer { try? FileManager.default.removeItem(atPath: path) }
        try Data(bytes).write(to: URL(fileURLWithPath: path))
        return try MVCCDatabase(path).auth
    }

    private func store(_ grants: [RangePermission]) -> V3AuthStore {
        V3AuthStore(isEnabled: true, revision: 9, users: [], roles: [V3Role(name: [1], grants: grants)])
    }

    @Test(
        "A store reads back unchanged, also with names that fill a page", arguments: [1, 2100, AuthLimits.maxNameBytes])
    func storeReadsBack(nameBytes: Int) throws {
        let users = (UInt8(247)...255).map { number in
            V3User(
                name: AuthName(repeating: number, count: nameBytes), password: number % 2 == 0 ? nil : [number],
                roles: [[255]])
        }
        let grants = [
            RangePermission(.read, KeyRange([1], .open)), RangePermission(.write, KeyRange([2], .before([3]))),
        ]
        let store = V3AuthStore(
            isEnabled: true, revision: 42, users: users, roles: [V3Role(name: [255], grants: grants)])
        #expect(try readBack(store) == store)
    }

    @Test func rangeThatEtcdHoldsTwiceBecomesOnePermission() throws {
        let range = KeyRange([1])
        #expect(try readBack(store([.init(.read, range), .init(.write, range)])) == store([.init(.readWrite, range)]))
    }

    @Test func emptyKeyIsWrittenAsTheFirstKey() throws {
        #expect(try readBack(store([.init(.read, KeyRange([], .open))])) == store([.init(.read, KeyRange([0], .open))]))
    }
}
