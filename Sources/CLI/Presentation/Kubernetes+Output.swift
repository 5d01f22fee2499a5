import GoCompat
import History
import Kubernetes
import OperatorText

extension ObjectMetadata {
    /// For example `v1 ConfigMap default/settings`, escaped.
    package var summary: String {
        let parts = [apiVersion, kind, namespace.isEmpty ? name : namespace + "/" + name].filter { !$0.isEmpty }
        // A valid namespace and name have at most 317 bytes.
        return parts.map { SafeText.escaped($0.utf8.prefix(317)) }.joined(separator: " ")
    }
}

extension KubernetesObject {
    /// Returns the changed fields as lines that are safe for a terminal, such as `~ spec.replicas: 2 -> 5`.
    ///
    /// A line begins with `~` for a changed field, and otherwise as in a unified diff.
    package func diff(from old: KubernetesObject, showsStatus: Bool = true) -> [String] {
        let fields = changes(from: old)
        var output = DisplayLines()
        for field in fields where !output.isTruncated && (showsStatus || !field.isStatus) {
            for line in field.lines { output.add(line) }
        }
        if fields.count == FieldChange.maxCount { output.add("… (further fields are not compared)") }
        return output.lines
    }
}

extension FieldChange {
    /// A longer list, object or text of several lines is shown below its path.
    private static let maxInlineBytes = 60
    /// So is a longer text of one line that has changed. Beside its old value, the new one would be cut off.
    private static let maxSingleLineBytes: Int = 400

    var lines: [String] {
        let mark = old == nil ? "+" : new == nil ? "-" : "~"
        let heading = "\(mark) \(SafeText.escaped(path.utf8)):"
        let values = [old, new].compactMap { $0 }.map(YAMLWriter.inline)
        let before = Self.block(old)
        let after = Self.block(new)
        let isShort: Bool = values.count == 1 || values.allSatisfy { $0.utf8.count <= Self.maxSingleLineBytes }
        if max(before.count, after.count) == 1 && isShort || values.allSatisfy({ $0.utf8.count <= Self.maxInlineBytes })
        {
            return [heading + " " + values.joined(separator: " -> ")]
        }
        return [heading] + LineDiff.unified(from: before, to: after).dropFirst()
    }

    private static func block(_ value: JSONValue?) -> [String] {
        var output = DisplayLines()
        if let value { YAMLWriter.write(value, to: &output, depth: 2) }
        return output.lines
    }
}

/// The output of `kube history`. It never has the stored bytes, which may be a Secret's.
extension KeyChange {
    /// The heading, the field manager, and a line for each changed field. Nil if only a status that is not shown has
    /// changed.
    package func objectText(_ options: KubernetesObject.Options, showsStatus: Bool) -> String? {
        guard let details = objectDetails(options, showsStatus: showsStatus) else { return nil }
        return ([heading + (manager.map { "  by " + SafeText.escaped($0.utf8) } ?? "")] + details).joined(
            separator: "\n    ")
    }

    /// `before` and `after` are the decoded objects: null for none, and a string with the reason for one that cannot be
    /// read.
    package func objectJSON(_ options: KubernetesObject.Options) -> JSONValue {
        func json(_ state: KeyState?) -> JSONValue {
            guard let state else { return .null }
            return KubernetesObject(state.value, modRevision: state.modified, options: options)?.tree
                ?? JSONValue(unreadableReason)
        }
        return headingJSON.adding(["before": json(before), "after": json(after), "manager": manager])
    }

    private var manager: String? { KubernetesObject.manager(from: before?.value, to: after?.value) }

    private var unreadableReason: String {
        [before, after].contains { StoredValue.isEncrypted($0?.value ?? []) }
            ? "encrypted at rest" : "cannot be decoded"
    }

    private func objectDetails(_ options: KubernetesObject.Options, showsStatus: Bool) -> [String]? {
        guard let before else { return ["created"] }
        guard let after else { return ["deleted; `kube get --at \(max(index, 1) - 1)` prints its last state"] }
        guard let old = KubernetesObject(before.value, options: options),
            let new = KubernetesObject(after.value, options: options)
        else { return [unreadableReason] }
        let lines = new.diff(from: old, showsStatus: showsStatus)
        if lines.isEmpty, !new.changes(from: old).isEmpty { return nil }
        return lines.isEmpty ? ["no field that is shown has changed"] : lines
    }
}
