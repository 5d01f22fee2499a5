/// The fields of Kubernetes' built-in types.
///
/// `table` is generated, and is text because Swift compiles large collection literals slowly. Each line has a type's
/// name and its fields as `NUMBER:NAME:TYPE`. A name ends with `?` if an empty value is omitted, and is missing for an
/// inline struct. A type begins with `*` for a pointer, `[` for a list and `{` for a map.
enum APITypes {
    struct Field: Sendable {
        let number: Int
        let name: [UInt8]
        let omitsEmpty: Bool
        let shape: Shape
        let type: ValueType
    }

    enum Shape: Sendable {
        case plain, pointer, list, map
    }

    enum ValueType: Sendable {
        case bool, int, string, bytes
        case wrapper(Wrapper)
        case message(String)
    }

    /// A protobuf message that has its own form in JSON.
    enum Wrapper: String, Sendable {
        case time, microTime, quantity, intOrString, strings
        /// `RawExtension` and `FieldsV1`.
        case json
    }

    static func fields(of type: String) -> [Field] { types[type] ?? [] }

    /// Of an unknown kind, only the metadata is known.
    static func fields(apiVersion: String, kind: String) -> [Field] {
        // The table has the first label of a group: `rbac/v1` for `rbac.authorization.k8s.io/v1`.
        var parts = apiVersion.split(separator: "/", maxSplits: 1)
        if parts.count == 2, parts[0].hasSuffix(".k8s.io") { parts[0] = parts[0].prefix { $0 != "." } }
        return types[parts.joined(separator: "/") + "." + kind] ?? [
            parseField(Array("1:metadata:meta/v1.ObjectMeta".utf8)[...])
        ]
    }

    private static let types: [String: [Field]] = Dictionary(
        uniqueKeysWithValues: Array(table.utf8).split(separator: UInt8(ascii: "\n")).map { line -> (String, [Field]) in
            let words = line.split(separator: UInt8(ascii: " "))
            return (String(decoding: words[0], as: UTF8.self), words.dropFirst().map(parseField))
        })

    private static let shapes: [UInt8?: Shape] = [
        UInt8(ascii: "*"): .pointer, UInt8(ascii: "["): .list, UInt8(ascii: "{"): .map,
    ]
    private static let scalars: [String: ValueType] = ["bool": .bool, "int": .int, "string": .string, "bytes": .bytes]

    private static func parseField(_ word: ArraySlice<UInt8>) -> Field {
        let parts = word.split(separator: UInt8(ascii: ":"), omittingEmptySubsequences: false)
        let omitsEmpty = parts[1].last == UInt8(ascii: "?")
        let shape = shapes[parts[2].first] ?? .plain
        let type = String(decoding: parts[2].dropFirst(shape == .plain ? 0 : 1), as: UTF8.self)
        return Field(
            number: Int(String(decoding: parts[0], as: UTF8.self)) ?? 0,
            name: Array(parts[1].dropLast(omitsEmpty ? 1 : 0)),
            omitsEmpty: omitsEmpty, shape: shape,
            type: scalars[type] ?? Wrapper(rawValue: type).map(ValueType.wrapper) ?? .message(type))
    }
}
