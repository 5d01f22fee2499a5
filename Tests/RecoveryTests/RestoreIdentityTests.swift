import Codec
import MVCC
import Raft
import Recovery
import Testing

@Suite("Restored hosts vote together only when their states are equal")
struct RestoreIdentityTests {
    private let scratch = TestDirectory()
    private let urls = ["a": ["http://10.0.0.1:2380"], "b": ["http://10.0.0.2:2380"]]

    private func restore(_ source: String, as name: String, bump: UInt64 = 0, into path: String) throws -> ClusterID {
        let restore = Restore(name: name, peerURLs: urls[name], otherMembers: urls, bump: bump)
        return try restore.run(source, into: scratch(path)).member.identity.cluster
    }

    private func directory(_ name: String, _ commands: [MVCCCommand]) throws -> String {
        let payloads = [MemberFixture.add(1), MemberFixture.put("v")] + commands.map(MemberFixture.payload)
        return try MemberFixture(scratch(name), payloads, commit: 1, applied: payloads.count).path
    }

    @Test func differentBumpsGiveDifferentFingerprints() throws {
        let backup = scratch("backup")
        _ = try Backup.make(of: directory("source", []), to: backup)
        let cluster = try restore(backup, as: "a", bump: 1000, into: "a")
        #expect(try restore(backup, as: "b", bump: 1000, into: "same") == cluster)
        #expect(try restore(backup, as: "b", into: "other") != cluster)
    }

    /// etcd snapshots contain no IDs, and the state hash covers neither leases nor the revision.
    @Test func snapshotsWithEqualKeysButDifferentStateGiveDifferentFingerprints() throws {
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

}
