import GoCompat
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
    package func diff(from old: KubernetesObject) -> [String] {
        let fields = changes(from: old)
        var output = DisplayLines()
        for field in fields where !output.isTruncated {
            for line in field.lines { output.add(line) }
        }
        if fields.count == FieldChange.maxCount { output.add("… (further fields are not compared)") }
        return output.lines
    }
}

extension FieldChange {
    /// A longer list, object or text of several lines is shown below its path.
    private static let maxInlineBytes = 60

    fileprivate var lines: [String] {
        let mark = old == nil ? "+" : new == nil ? "-" : "~"
        let heading = "\(mark) \(SafeText.escaped(path.utf8)):"
        let values = [old, new].compactMap { $0 }.map(YAMLWriter.inline)
        let (before, after) = (Self.block(old), Self.block(new))
        if max(before.count, after.count) == 1 || values.allSatisfy({ $0.utf8.count <= Self.maxInlineBytes }) {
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
