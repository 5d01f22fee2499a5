import GoCompat

/// The place of a field in an object. It has no positions in lists, so it means the same field in every state of the
/// object.
struct FieldPath: Hashable, Sendable {
    enum Step: Hashable {
        case member([UInt8])
        /// The element of a list whose member `key` has this text.
        case element(key: String, text: [UInt8])

        init(_ name: String) { self = .member(Array(name.utf8)) }

        /// The index among the members or elements.
        func position(in parent: JSONValue) -> Int? {
            switch self {
            case .member(let name): parent.members.firstIndex { $0.name == name }
            case .element(let key, let text):
                parent.elements.firstIndex { $0.member(key)?.scalarText?.utf8.elementsEqual(text) == true }
            }
        }

        func value(in parent: JSONValue?) -> JSONValue? {
            guard let parent, let position = position(in: parent) else { return nil }
            return if case .member = self { parent.members[position].value } else { parent.elements[position] }
        }
    }

    var steps: [Step] = []

    var parent: FieldPath { FieldPath(steps: steps.dropLast()) }

    func value(in tree: JSONValue) -> JSONValue? { steps.reduce(tree) { $1.value(in: $0) } }

    func starts(with names: String...) -> Bool { steps.starts(with: names.map { Step($0) }) }

    /// Whether one field may contain the other. Elements that are named by different keys may be the same one.
    func overlaps(_ other: FieldPath) -> Bool {
        zip(steps, other.steps).allSatisfy { one, another in
            if case (.element(let key, _), .element(let otherKey, _)) = (one, another), key != otherKey { return true }
            return one == another
        }
    }
}
