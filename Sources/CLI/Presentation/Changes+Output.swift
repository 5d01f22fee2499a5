import GoCompat
import History
import OperatorText

// The text and JSON forms of changes. The JSON field names are stable; docs/history.md lists them.

extension KeySpace {
    package var name: String { "v\(rawValue)" }
}

extension ChangeAction {
    package var name: String {
        switch self {
        case .set: "set"
        case .create: "create"
        case .update: "update"
        case .compareAndSwap: "compareAndSwap"
        case .delete: "delete"
        case .compareAndDelete: "compareAndDelete"
        case .expire: "expire"
        case .refresh: "refresh"
        case .put: "put"
        case .revoke: "revoke"
        }
    }
}

extension KeyState {
    /// The value and the counters, under the names that the key's API gives them.
    package func jsonFields(in space: KeySpace) -> [JSONField] {
        let contents: [JSONField] =
            if isDirectory { [("dir", .bool(true))] } else if ValueDisplay.isSecret(value) { [("hidden", .bool(true))] } else {
                JSONValue.fields("value", bytes: value)
            }
        switch space {
        case .v2:
            return contents + [
                ("createdIndex", JSONValue(created)), ("modifiedIndex", JSONValue(modified)),
                ("expiration", expirationTime.flatMap(TimeText.json)),
            ]
        case .v3:
            return contents + [
                ("createRevision", JSONValue(created)), ("modRevision", JSONValue(modified)), ("version", JSONValue(version)),
                ("lease", lease == 0 ? nil : JSONValue(GoFormat.lease(lease))),
            ]
        }
    }
}

extension KeyChange {
    /// The user and the client's address, such as `alice from 10.0.0.7`.
    package var author: String {
        let address = SafeText.escaped(client)
        guard let user else { return client.isEmpty ? "the cluster" : address }
        return SafeText.escaped(user) + (client.isEmpty ? "" : " from " + address)
    }

    /// The time, index, revision, author, action and key.
    package var heading: String {
        [TimeText.precise(time), "index \(index)", "@\(revision)", author, action.name, KeyFormat.format(key)].joined(
            separator: "  ")
    }

    /// One line with the heading and the values. A diff follows if a value is long.
    package var text: String { Transition(from: before, to: after).text(heading: heading) }

    /// The output of `history`. The brief form has no values.
    package func output(isJSON: Bool, isBrief: Bool) -> String {
        guard isBrief else { return isJSON ? json.line : text }
        return isJSON ? JSONValue(fields: headingFields).line : heading
    }

    package var json: JSONValue { JSONValue(fields: jsonFields(before: before)) }

    fileprivate func jsonFields(before: KeyState?) -> [JSONField] {
        func json(_ state: KeyState?) -> JSONValue { state.map { JSONValue(fields: $0.jsonFields(in: space)) } ?? .null }
        return headingFields + [("before", json(before)), ("after", json(after))]
    }

    var headingFields: [JSONField] {
        var fields: [JSONField] = [
            ("api", JSONValue(space.name)), ("index", JSONValue(index)), ("revision", JSONValue(revision)),
            ("time", TimeText.json(time)),
        ]
        if let user { fields += JSONValue.fields("user", bytes: user) }
        fields += [("client", .string(client)), ("action", JSONValue(action.name))]
        return fields + JSONValue.fields("key", bytes: key)
    }
}

extension KeyDifference {
    /// `added`, `deleted`, `changed` or `unchanged`.
    package var kind: String { isUnchanged ? "unchanged" : before == nil ? "added" : after == nil ? "deleted" : "changed" }

    /// One line with the kind, key and values. A diff follows if a value is long.
    package var text: String {
        let padding = String(repeating: " ", count: max(0, 7 - kind.count))
        return Transition(from: before, to: after).text(heading: "\(kind)\(padding)  \(KeyFormat.format(key))")
    }

    /// The fields of the key's last change, with `change` for the kind and the state before its first change as `before`.
    package var json: JSONValue { JSONValue(fields: [("change", JSONValue(kind))] + last.jsonFields(before: before)) }
}
