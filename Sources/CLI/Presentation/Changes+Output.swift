import GoCompat
import History
import OperatorText

// The text and JSON forms of changes. The JSON field names are stable; docs/history.md lists them.

extension KeyState {
    /// The value and the counters, under the names that the key's API gives them.
    package func json(of key: [UInt8], in space: KeySpace) -> JSONValue {
        let contents: JSONValue = isDirectory ? ["dir": true] : .contents(value, of: key)
        switch space {
        case .v2:
            return contents.adding([
                "createdIndex": created, "modifiedIndex": modified, "expiration": expirationTime.flatMap(TimeText.json),
            ])
        case .v3:
            return contents.adding([
                "createRevision": created, "modRevision": modified, "version": version,
                "lease": lease == 0 ? nil : GoFormat.lease(lease),
            ])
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
    package var text: String { Transition(from: before, to: after, of: key).text(heading: heading) }

    /// The output of `history`. The brief form has no values.
    package func output(isJSON: Bool, isBrief: Bool) -> String {
        guard isBrief else { return isJSON ? json.line : text }
        return isJSON ? headingJSON.line : heading
    }

    package var json: JSONValue { headingJSON.adding(statesJSON(before: before)) }

    fileprivate func statesJSON(before: KeyState?) -> JSONValue {
        [
            "before": before?.json(of: key, in: space) ?? JSONValue.null,
            "after": after?.json(of: key, in: space) ?? JSONValue.null,
        ]
    }

    var headingJSON: JSONValue {
        [
            "api": space.name, "index": index, "revision": revision, "time": TimeText.json(time),
            "user": user.map(JSONBytes.init), "client": JSONValue.string(client), "action": action.name,
            "key": JSONBytes(key),
        ]
    }
}

extension KeyDifference {
    /// `added`, `deleted`, `changed` or `unchanged`.
    package var kind: String {
        isUnchanged ? "unchanged" : before == nil ? "added" : after == nil ? "deleted" : "changed"
    }

    private var heading: String { ColumnLayout.padded(kind, to: 7) + "  " + KeyFormat.format(key) }

    /// One line with the kind, key and values. A diff follows if a value is long.
    package var text: String { Transition(from: before, to: after, of: key).text(heading: heading) }

    /// The fields of the key's last change, if that is known, with `change` for the kind and the state before its first
    /// change as `before`.
    package var json: JSONValue { headingJSON.adding(last.statesJSON(before: before)) }

    private var headingJSON: JSONValue {
        (["change": kind] as JSONValue).adding(
            last.index == 0 ? ["api": last.space.name, "key": JSONBytes(key)] : last.headingJSON)
    }

    /// The output of `diff`. The brief form has no values.
    package func output(isJSON: Bool, isBrief: Bool) -> String {
        guard isBrief else { return isJSON ? json.line : text }
        return isJSON ? headingJSON.line : heading
    }
}

extension TimeText {
    package static func json(_ time: Int64) -> JSONValue? {
        time == 0 ? nil : exact(time).json
    }
}

extension HistoryPosition: JSONConvertible {
    package var json: JSONValue {
        ["index": index, "revision": revision, "v2Index": keysIndex, "time": TimeText.json(time)]
    }
}

extension RetainedWindow: JSONConvertible {
    package var json: JSONValue { ["start": start, "end": end] }
}
