import GoCompat

/// A JSON patch (RFC 6902) for one object. kube-apiserver applies all of its operations or none.
struct JSONPatch {
    private var operations: [JSONValue] = []

    var document: JSONValue { .array(operations) }

    /// A patch that fails unless the UID and these fields are as in `tree`.
    init(requiring places: [FieldPath], asIn tree: JSONValue) {
        append("test", "/metadata/uid", tree.member("metadata", "uid") ?? .null)
        require(places, in: tree, at: "")
    }

    mutating func add(_ value: JSONValue, at pointer: String) { append("add", pointer, value) }

    /// Gives these fields the values that they have in `target`, and returns the result.
    mutating func restore(_ places: [FieldPath], in present: JSONValue, to target: JSONValue?, at pointer: String = "")
        -> JSONValue
    {
        if case .array(let elements) = present {
            return .array(restoreElements(places, in: elements, to: target ?? .null, at: pointer))
        }
        var result = present
        for case (.member(let name), let parts) in Self.group(places) {
            let step = FieldPath.Step.member(name)
            let path = pointer + Self.token(name)
            var value = step.value(in: target)
            if !parts.isEmpty {
                // Kubernetes stores no empty map of labels or annotations.
                let existing = step.value(in: present)
                if existing == nil { add(.object([]), at: path) }
                let restored = restore(parts, in: existing ?? .object([]), to: value, at: path)
                if value == nil, restored == .object([]) { append("test", path, restored) } else { value = restored }
            } else if let value {
                add(value, at: path)
            }
            if value == nil { append("remove", path) }
            result = result.setting(String(decoding: name, as: UTF8.self), to: value)
        }
        return result
    }

    /// A removed element returns to its old position, because the order of variables and init containers matters.
    private mutating func restoreElements(
        _ places: [FieldPath], in present: [JSONValue], to target: JSONValue, at pointer: String
    ) -> [JSONValue] {
        var elements = present
        var missing = [Int]()
        for (step, parts) in Self.group(places) {
            guard let position = step.position(in: .array(elements)) else {
                if let old = step.position(in: target) { missing.append(old) }
                continue
            }
            if parts.isEmpty {
                append("remove", "\(pointer)/\(position)")
                elements.remove(at: position)
                if let old = step.position(in: target) { missing.append(old) }
            } else {
                elements[position] = restore(
                    parts, in: elements[position], to: step.value(in: target), at: "\(pointer)/\(position)")
            }
        }
        for old in missing.sorted() {
            let position = min(old, elements.count)
            add(target.elements[old], at: "\(pointer)/\(position)")
            elements.insert(target.elements[old], at: position)
        }
        return elements
    }

    private mutating func require(_ places: [FieldPath], in tree: JSONValue?, at pointer: String) {
        // kube-apiserver's test for null passes for an absent member.
        guard let tree, !places.isEmpty || pointer.isEmpty else { return append("test", pointer, tree ?? .null) }
        for (step, parts) in Self.group(places) {
            switch step {
            case .member(let name): require(parts, in: step.value(in: tree), at: pointer + Self.token(name))
            case .element(let key, _):
                // Only the whole list shows that an element is absent.
                guard let position = step.position(in: tree) else { return append("test", pointer, tree) }
                append("test", "\(pointer)/\(position)/\(key)", tree.elements[position].member(key))
                require(parts, in: tree.elements[position], at: "\(pointer)/\(position)")
            }
        }
    }

    /// Groups neighbours by their first step. A field that ends with that step has no parts.
    private static func group(_ places: [FieldPath]) -> [(step: FieldPath.Step, parts: [FieldPath])] {
        var groups: [(step: FieldPath.Step, parts: [FieldPath])] = []
        for place in places {
            guard let step = place.steps.first else { continue }
            if groups.last?.step != step { groups.append((step, [])) }
            if place.steps.count > 1 {
                groups[groups.count - 1].parts.append(FieldPath(steps: Array(place.steps.dropFirst())))
            }
        }
        return groups
    }

    /// One step of a JSON pointer (RFC 6901).
    private static func token(_ name: [UInt8]) -> String {
        let escapes = [UInt8(ascii: "~"): Array("~0".utf8), UInt8(ascii: "/"): Array("~1".utf8)]
        return "/" + String(decoding: name.flatMap { escapes[$0] ?? [$0] }, as: UTF8.self)
    }

    private mutating func append(_ operation: String, _ pointer: String, _ value: JSONValue? = nil) {
        operations.append(
            JSONValue.object([]).setting("op", to: JSONValue(operation)).setting("path", to: JSONValue(pointer))
                .setting(
                    "value", to: value))
    }
}
