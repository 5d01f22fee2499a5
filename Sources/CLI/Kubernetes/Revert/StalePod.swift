import GoCompat
import History

/// A Pod that may still have the bad values of a reverted object.
package struct StalePod: Equatable {
    package enum Reason: String, CaseIterable {
        /// The kubelet sets variables and `subPath` mounts only when a container starts.
        case readAtStart
        /// The kubelet updates the files, but the program may not read them again.
        case mounted
        /// A StatefulSet waits for a Pod that is not ready, and the strategy `OnDelete` replaces none.
        case template
    }

    package let key: ObjectKey
    package let reason: Reason

    /// Returns nil unless one of the edits concerns this Pod.
    package init?(_ key: ObjectKey, _ state: KeyState, edits: [ObjectEdit]) {
        guard let pod = KubernetesObject(state.value), pod.metadata.deletionTimestamp == nil,
            !RunState(key, pod.tree).isFinished
        else { return nil }
        let reasons = edits.filter { $0.key.namespace == key.namespace }.compactMap { Self.reason(pod, state, $0) }
        guard let reason = Reason.allCases.first(where: reasons.contains) else { return nil }
        self.key = key
        self.reason = reason
    }

    private static func reason(_ pod: KubernetesObject, _ state: KeyState, _ edit: ObjectEdit) -> Reason? {
        let revision = edit.object.firstEdit?.revision ?? 0
        let places = edit.allFields.map(\.change.place)
        if pod.metadata.owners.contains(where: { $0.uid == edit.after.metadata.uid }) {
            return state.created > revision && places.contains { $0.starts(with: "spec", "template") } ? .template : nil
        }
        guard let kind = ["configmaps": "configMap", "secrets": "secret"][edit.key.qualifiedResource],
            places.contains(where: { !$0.starts(with: "metadata") })
        else { return nil }

        func isEdited(_ reference: JSONValue?) -> Bool {
            (reference?.member("name") ?? reference?.member("secretName"))?.scalarText == edit.key.name
        }
        let containers = ["initContainers", "containers"].flatMap { pod.tree.member("spec", $0)?.elements ?? [] }
        func all(_ list: String) -> [JSONValue] { containers.flatMap { $0.member(list)?.elements ?? [] } }
        let volumes = (pod.tree.member("spec", "volumes")?.elements ?? []).filter { volume in
            ([volume] + (volume.member("projected", "sources")?.elements ?? [])).contains { isEdited($0.member(kind)) }
        }
        let mounts = all("volumeMounts").filter { mount in
            volumes.contains { $0.member("name") == mount.member("name") }
        }
        let fixedCount = mounts.count { $0.member("subPath") != nil || $0.member("subPathExpr") != nil }
        let variables =
            all("envFrom").map { $0.member(kind + "Ref") } + all("env").map { $0.member("valueFrom", kind + "KeyRef") }
        // The start of a container changes the Pod's status, so a Pod that is unchanged since the edit has the earlier
        // values.
        if state.modified > revision, fixedCount > 0 || variables.contains(where: isEdited) { return .readAtStart }
        return mounts.count > fixedCount ? .mounted : nil
    }
}
