import GoCompat

extension KubernetesObject {
    private static let serverMetadata = [
        "uid", "resourceVersion", "generation", "selfLink", "creationTimestamp", "deletionTimestamp",
        "deletionGracePeriodSeconds",
    ]

    /// The object without the fields that tie it to one incarnation, so that `kubectl apply` can create or update it.
    ///
    /// - Parameter owners: The UIDs of the owners to keep. The garbage collector deletes an object whose owners are gone.
    package func manifest(keepingOwners owners: Set<String> = []) -> JSONValue {
        let kept = (tree.member("metadata", "ownerReferences")?.elements ?? []).filter {
            owners.contains($0.member("uid")?.scalarText ?? "")
        }
        let fields = tree.member("metadata")?.setting("ownerReferences", to: kept.isEmpty ? nil : .array(kept))
        var paths = [["status"]] + Self.serverMetadata.map { ["metadata", $0] }
        // kube-apiserver derives these from the UID, and rejects a new Job that has others.
        if metadata.apiVersion == "batch/v1", metadata.kind == "Job", tree.member("spec", "manualSelector") != .bool(true) {
            paths.append(["spec", "selector"])
            for label in ["controller-uid", "batch.kubernetes.io/controller-uid"] {
                paths += [["metadata", "labels", label], ["spec", "template", "metadata", "labels", label]]
            }
        }
        return paths.reduce(tree.setting("metadata", to: fields)) { $0.removing(path: $1[...]) }.sortedByName
    }
}

extension JSONValue {
    fileprivate func removing(path: ArraySlice<String>) -> JSONValue {
        guard let name = path.first else { return self }
        return setting(name, to: path.count == 1 ? nil : member(name)?.removing(path: path.dropFirst()))
    }
}
