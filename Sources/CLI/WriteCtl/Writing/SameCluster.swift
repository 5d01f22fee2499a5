import Ctl
import GoCompat
import History
import InspectCtl
import Kubernetes
import MVCC

/// Rejects a target that is not the Kubernetes cluster of `--source`. Every guard for an absent key would hold there.
///
/// The UID of `kube-system` survives a restore and a migration, which the store's cluster ID does not.
enum SameCluster {
    static let flag: Flag = Flag("other-cluster", kind: .bool, usage: "accept a --source of another Kubernetes cluster")

    /// - Parameter needsProof: Whether to reject the target also if one of the two cannot be read.
    static func require(
        _ source: any Source, at index: UInt64, _ target: TargetCluster, flags: ParsedFlags, needsProof: Bool = false
    ) async throws {
        guard let path = source.traits.path, !flags.bool("other-cluster") else { return }
        let key = ObjectKey(resource: "namespaces", name: "kube-system").bytes(prefix: flags.string("etcd-prefix"))
        func rejection(_ reason: String) -> CommandError {
            CommandError(
                v3: "\(path) may be of another Kubernetes cluster than \(target.connection.endpointList): \(reason). "
                    + "Check --endpoints, or add --other-cluster to write there anyway")
        }
        let present: KeyState?
        let own: KeyState?
        do { present = try await target.states(of: [key])[key] } catch V3.CallError.rejected(
            _, TargetCluster.deniedMessage)
        {
            if needsProof { throw rejection("you may not read the namespace kube-system") }
            return
        }
        // A revert outside Kubernetes should not have to read a base snapshot.
        if present == nil, !needsProof, source.traits.opensInParts { return }
        do {
            let moment: Moment = source.traits.hasHistory ? .index(index) : .latest
            own = try await source.listing(of: KeySelection(.v3, KeyRange(key)), at: moment).nextKeys().first?.state
        } catch {
            if needsProof { throw rejection("the source has no readable state that shows the namespace kube-system") }
            return
        }
        guard let own, let present else {
            if own != nil || present != nil { throw rejection("only one of them has the namespace kube-system") }
            return
        }
        let uids = [own, present].compactMap { ObjectMetadata($0.value)?.uid }
        guard uids.count == 2 ? uids[0] == uids[1] : own.value == present.value else {
            throw rejection("their kube-system namespaces differ")
        }
    }
}
