import Codec
import MVCC
import Raft
import Recovery
import Testing

@Suite("Restored members form one cluster only when their states are equal")
struct RestoreIdentityTests {
    private let scratch = TestDirectory()
    private let urls = ["a": ["http://10.0.0.1:2380"], "b": ["http://10.0.0.2:2380"]]

    private func restore(_ source: String, as name: String, bump: UInt64 = 0, into path: String) throws -> ClusterID {
        let restore = Restore(name: name, peerURLs: urls[name], otherMembers: urls, token: "t", indexBump: bump)
        return try restore.run(source, into: scratch(path)).identity.cluster
    }

    private func directory(_ name: String, _ commands: [MVCCCommand]) throws -> String {
        let payloads = [MemberFixture.add(1), MemberFixture.put("v")] + commands.map(MemberFixture.payload)
        return try MemberFixture(scratch(name), payloads, commit: 1, applied: payloads.count).path
    }

    @Test func differentBumpsGiveDifferentClusters() throws {
        let backup = scratch("backup")
        _ = try Backup.make(of: directory("source", []), to: backup)
        let cluster = try restore(backup, as: "a", bump: 1000, into: "a")
        #expect(try restore(backup, as: "b", bump: 1000, into: "same") == cluster)
        #expect(try restore(backup, as: "b", into: "other") != cluster)
    }

    /// etcd snapshots contain no IDs, and the state hash covers neither leases nor the revision.
    @Test func snapshotsWithEqualKeysButDifferentStateGiveDifferentClusters() throws {
        let put = MVCCCommand.operation(.put(PutRequest(key: [1], value: [])))
        let delete = MVCCCommand.operation(.delete(DeleteRequest(KeyRange([1]))))
        let histories: [[MVCCCommand]] = [[], [.grant(lease: 7, seconds: 60)], [put, delete]]
        var clusters: Set<ClusterID> = []
        for (number, history) in histories.enumerated() {
            let snapshot = scratch("snapshot\(number)")
            _ = try EtcdExport.run(directory("source\(number)", history), to: snapshot)
            let cluster = try restore(snapshot, as: "a", into: "a\(number)")
            #expect(try restore(snapshot, as: "b", into: "b\(number)") == cluster)
            clusters.insert(cluster)
        }
        #expect(clusters.count == histories.count)
    }

    @Test func defaultBumpFollowsTheClockOnlyForASoleMemberAndSparesEtcdsFiles() throws {
        let startOf2027: Int64 = 1_798_761_600_000_000_000
        var count = 0
        func revision(_ source: String, afterSeconds seconds: Int64 = 0, isAlone: Bool = true) throws -> Int64 {
            var restore = Restore(name: "a", peerURLs: urls["a"], otherMembers: isAlone ? [:] : urls, token: "t")
            restore.bumpTime = startOf2027 + seconds * 1_000_000_000
            count += 1
            _ = try restore.run(scratch(source), into: scratch("new\(count)"))
            return try DirectoryStatus(scratch("new\(count)")).revisions.current
        }
        _ = try Backup.make(of: directory("source", []), to: scratch("backup"))
        let first = try revision("backup")
        #expect(try first > 1_000_000_000_000 && revision("backup", afterSeconds: 1) == first + 50_000)
        // A backup of the restored cluster.
        _ = try Backup.make(of: scratch("new1"), to: scratch("second"))
        #expect(try revision("second", afterSeconds: 2) < revision("second", afterSeconds: 3))
        #expect(try revision("second", afterSeconds: -5) == first + 1_000_000_000)
        #expect(try revision("backup", isAlone: false) == 1_000_000_002)
        _ = try EtcdExport.run(scratch("backup"), to: scratch("etcd"))
        #expect(try revision("etcd") == 2)
    }

    @Test func bumpRaisesRevisionOfEmptyStore() throws {
        let source = try MemberFixture(scratch("source"), [MemberFixture.add(1)], commit: 1, applied: 1)
        _ = try Backup.make(of: source.path, to: scratch("backup"))
        _ = try restore(scratch("backup"), as: "a", bump: 1000, into: "a")
        #expect(try DirectoryStatus(scratch("a")).revisions.current == 1001)
    }
}
