import GoCompat

/// A field that differs between two states of an object. Nil is a field that does not exist.
package struct FieldChange: Equatable, Sendable {
    /// For example `spec.containers[name=web].image`. It is not escaped.
    package let path: String
    package let old: JSONValue?
    package let new: JSONValue?
    /// The field, or the whole list if `path` has a position in one.
    let place: FieldPath

    package var isStatus: Bool { place.starts(with: "status") }
    package var reversed: FieldChange { FieldChange(path: path, old: new, new: old, place: place) }

    /// A comparison stops after this many changes.
    package static let maxCount = 2000
    /// Longer names are cut in a path. The name of a label has at most 317 bytes.
    private static let maxNameBytes = 317
    /// The members that may identify an element of a list, as the merge keys of a strategic merge patch do.
    private static let listKeys = ["name", "type", "key", "ip", "mountPath", "manager"]

    /// One state of a field. `actual` is compared and `shown` is reported; they differ where Secret data is hidden.
    struct Side {
        let actual: JSONValue
        let shown: JSONValue
    }

    /// The name of a part of a value.
    private struct Label: Hashable {
        /// The addition to the path.
        let text: [UInt8]
        /// Nil for a position in a list.
        var step: FieldPath.Step?
    }

    private typealias Children = [(label: Label, side: Side)]

    static func between(_ old: Side, _ new: Side) -> [FieldChange] {
        var changes: [FieldChange] = []
        compare(old, new, path: [], into: &changes)
        return changes
    }

    private static func compare(_ old: Side?, _ new: Side?, path: [Label], into changes: inout [FieldChange]) {
        guard let old, let new, let (before, after) = children(old, new) else {
            let text = String(decoding: path.flatMap { $0.text.prefix(maxNameBytes + 1) }.dropFirst(), as: UTF8.self)
            let place = FieldPath(steps: path.prefix { $0.step != nil }.compactMap(\.step))
            return changes.append(FieldChange(path: text, old: old?.shown, new: new?.shown, place: place))
        }
        func visit(_ label: Label, _ old: Side?, _ new: Side?) {
            guard changes.count < maxCount, old?.actual != new?.actual else { return }
            compare(old, new, path: path + [label], into: &changes)
        }
        var added = Dictionary(after.map { ($0.label, $0.side) }) { first, _ in first }
        for (label, side) in before { visit(label, side, added.removeValue(forKey: label)) }
        for (label, side) in after where added[label] != nil { visit(label, nil, side) }
    }

    /// Returns nil for values that are compared as a whole, which includes lists of strings and numbers.
    private static func children(_ old: Side, _ new: Side) -> (Children, Children)? {
        switch (old.shown, new.shown) {
        case (.object, .object): return (members(of: old), members(of: new))
        case (.array(let before), .array(let after)) where (before + after).contains(where: { !$0.members.isEmpty }):
            let (oldLabels, newLabels) = labels(before, after)
            return (elements(before, oldLabels), elements(after, newLabels))
        default: return nil
        }
    }

    private static func members(of side: Side) -> Children {
        zip(side.actual.members, side.shown.members).map { actual, shown in
            (
                Label(text: [UInt8(ascii: ".")] + shown.name, step: .member(shown.name)),
                Side(actual: actual.value, shown: shown.value)
            )
        }
    }

    private static func elements(_ values: [JSONValue], _ labels: [Label]) -> Children {
        zip(labels, values).map { label, value in (label, Side(actual: value, shown: value)) }
    }

    /// Names the elements by a key that is unique in both lists. If there is none, or the order has changed, it uses
    /// positions.
    private static func labels(_ before: [JSONValue], _ after: [JSONValue]) -> ([Label], [Label]) {
        for key in listKeys {
            func label(_ element: JSONValue) -> Label? {
                element.member(key)?.scalarText.map {
                    Label(text: Array("[\(key)=\($0)]".utf8), step: .element(key: key, text: Array($0.utf8)))
                }
            }
            let old = before.compactMap(label)
            let new = after.compactMap(label)
            let oldSet = Set(old)
            let newSet = Set(new)
            guard oldSet.count == before.count, newSet.count == after.count else { continue }
            if old.filter({ newSet.contains($0) }) == new.filter({ oldSet.contains($0) }) { return (old, new) }
        }
        func position(_ index: Int) -> Label { Label(text: Array("[\(index)]".utf8)) }
        return (before.indices.map(position), after.indices.map(position))
    }
}
