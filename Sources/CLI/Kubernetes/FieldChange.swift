import GoCompat

/// A field that differs between two states of an object. Nil is a field that does not exist.
package struct FieldChange: Equatable, Sendable {
    /// For example `spec.containers[name=web].image`. It is not escaped.
    package let path: String
    package let old: JSONValue?
    package let new: JSONValue?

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

    /// The parts of a value, each with what it adds to the path.
    private typealias Children = [(step: [UInt8], side: Side)]

    static func compare(_ old: Side?, _ new: Side?, path: [UInt8] = [], into changes: inout [FieldChange]) {
        guard let old, let new, let (before, after) = children(old, new) else {
            let text = String(decoding: path.dropFirst(), as: UTF8.self)
            return changes.append(FieldChange(path: text, old: old?.shown, new: new?.shown))
        }
        func visit(_ step: [UInt8], _ old: Side?, _ new: Side?) {
            guard changes.count < maxCount, old?.actual != new?.actual else { return }
            compare(old, new, path: path + step.prefix(maxNameBytes + 1), into: &changes)
        }
        var added = Dictionary(after.map { ($0.step, $0.side) }) { first, _ in first }
        for (step, side) in before { visit(step, side, added.removeValue(forKey: step)) }
        for (step, side) in after where added[step] != nil { visit(step, nil, side) }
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
            ([UInt8(ascii: ".")] + shown.name, Side(actual: actual.value, shown: shown.value))
        }
    }

    private static func elements(_ values: [JSONValue], _ labels: [String]) -> Children {
        zip(labels, values).map { label, value in (Array("[\(label)]".utf8), Side(actual: value, shown: value)) }
    }

    /// Names the elements by a key that is unique in both lists. If there is none, or the order has changed, it uses positions.
    private static func labels(_ before: [JSONValue], _ after: [JSONValue]) -> ([String], [String]) {
        for key in listKeys {
            func label(_ element: JSONValue) -> String? { element.member(key)?.scalarText.map { key + "=" + $0 } }
            let (old, new) = (before.compactMap(label), after.compactMap(label))
            let (oldSet, newSet) = (Set(old), Set(new))
            guard oldSet.count == before.count, newSet.count == after.count else { continue }
            if old.filter({ newSet.contains($0) }) == new.filter({ oldSet.contains($0) }) { return (old, new) }
        }
        return (before.indices.map { String($0) }, after.indices.map { String($0) })
    }
}
