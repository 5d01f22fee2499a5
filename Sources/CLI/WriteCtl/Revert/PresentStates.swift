import Ctl
import History
import InspectCtl

/// The cluster's keys at the revision of the preview, for a revert whose past comes from files.
///
/// The files may lag, or be of another timeline, so their log indexes say nothing about the cluster. A key counts as
/// changed later unless the cluster has exactly the state that the files expect. Such a change has index 0, and a
/// revision of the cluster.
struct PresentStates {
    let cluster: TargetCluster
    let clusterID: UInt64
    let revision: Int64

    init(_ cluster: TargetCluster) async throws {
        self.cluster = cluster
        (clusterID, revision) = try await cluster.status()
    }

    /// - Parameter isAllNewer: Whether every key that exists counts as changed later, as it does in comparison with a
    ///   backup.
    func addChanges(to page: inout RevertPage, isAllNewer: Bool) async throws {
        let (states, revision) = try await states(of: page.undone.map(\.key))
        for undone in page.undone {
            let state = states[undone.key]
            let later = page.later[undone.key]
            let isKnown =
                later.map { $0.index == 0 && $0.after == state } ?? (state == (isAllNewer ? nil : undone.after))
            guard !isKnown else { continue }
            // The revision of a deletion cannot be read, so the latest possible one stands for it.
            page.later[undone.key] = KeyChange(
                space: .v3, key: undone.key, index: 0, revision: state?.modified ?? revision, time: 0, user: nil,
                client: [],
                action: state == nil ? .delete : .put, before: nil, after: state)
        }
    }

    /// Reads a later revision once that of the preview is compacted. `--force` does not reach the changes in between.
    private func states(of keys: [[UInt8]]) async throws -> ([[UInt8]: KeyState], revision: Int64) {
        do {
            return (try await cluster.states(of: keys, at: revision), revision)
        } catch V3.CallError.rejected(_, TargetCluster.compactedMessage) {
            return (try await cluster.states(of: keys), try await cluster.revision())
        }
    }
}
