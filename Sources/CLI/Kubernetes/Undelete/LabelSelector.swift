/// The argument of kubectl's `--selector`, such as `app=web,tier in (a,b),!canary`.
///
/// See kubernetes.io/docs/concepts/overview/working-with-objects/labels.
package struct LabelSelector: Sendable {
    private struct Requirement {
        let name: String
        /// Nil for any value.
        let values: [String]?
        let isNegated: Bool
    }

    private var requirements: [Requirement] = []

    /// Returns nil if the text is empty or malformed.
    package init?(_ text: String) {
        var rest = (text + ",")[...]
        while !rest.isEmpty {
            if let match = rest.prefixMatch(of: #/ *(!?) *([\w./-]+) *,/#) {
                requirements.append(Requirement(name: String(match.2), values: nil, isNegated: match.1 == "!"))
                rest = rest[match.range.upperBound...]
            } else if let match = rest.prefixMatch(of: #/ *([\w./-]+) *(==|!=|=) *([\w.-]*) *,/#)
                ?? rest.prefixMatch(of: #/ *([\w./-]+) +(in|notin) *\(([\w., -]*)\) *,/#)
            {
                let values = match.3.filter { $0 != " " }.split(separator: ",", omittingEmptySubsequences: false).map(
                    String.init)
                requirements.append(
                    Requirement(name: String(match.1), values: values, isNegated: ["!=", "notin"].contains(match.2)))
                rest = rest[match.range.upperBound...]
            } else {
                return nil
            }
        }
    }

    package func matches(_ labels: [String: String]) -> Bool {
        requirements.allSatisfy { requirement in
            let isFound = labels[requirement.name].map { requirement.values?.contains($0) ?? true } ?? false
            return isFound != requirement.isNegated
        }
    }
}
