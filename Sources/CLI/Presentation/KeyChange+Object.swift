import GoCompat
import History
import Kubernetes

/// The output of `kube history`. It never has the stored bytes, which may be a Secret's.
extension KeyChange {
    /// The heading, and a line for each changed field.
    package func objectText(_ options: KubernetesObject.Options) -> String {
        ([heading] + objectDetails(options)).joined(separator: "\n    ")
    }

    /// `before` and `after` are the decoded objects: null for none, and a string with the reason for one that cannot be read.
    package func objectJSON(_ options: KubernetesObject.Options) -> JSONValue {
        func json(_ state: KeyState?) -> JSONValue {
            guard let state else { return .null }
            return KubernetesObject(state.value, modRevision: state.modified, options: options)?.tree
                ?? JSONValue(unreadableReason)
        }
        return headingJSON.adding(["before": json(before), "after": json(after)])
    }

    private var unreadableReason: String {
        [before, after].contains { StoredValue.isEncrypted($0?.value ?? []) } ? "encrypted at rest" : "cannot be decoded"
    }

    private func objectDetails(_ options: KubernetesObject.Options) -> [String] {
        guard let before else { return ["created"] }
        guard let after else { return ["deleted; `kube get --at \(max(index, 1) - 1)` prints its last state"] }
        guard let old = KubernetesObject(before.value, options: options),
            let new = KubernetesObject(after.value, options: options)
        else { return [unreadableReason] }
        let lines = new.diff(from: old)
        return lines.isEmpty ? ["no field that is shown has changed"] : lines
    }
}
