/// A structured log message, as etcd has written them since 3.5 with Go's `zap`: a constant text and typed fields in a
/// fixed order.
package struct ZapEntry: Equatable, Sendable, CustomStringConvertible {
    package var message: String
    package private(set) var fields: [Field] = []

    package struct Field: Equatable, Sendable {
        package let name: String
        package let json: String
    }

    package init(_ message: String, _ fields: KeyValuePairs<String, any ZapValue> = [:]) {
        self.message = message
        for (name, value) in fields { add(name, value) }
    }

    package mutating func add(_ name: String, _ value: some ZapValue) {
        fields.append(Field(name: name, json: value.zapJSON))
    }

    /// The members of a JSON object, without the braces.
    package var jsonMembers: String { fields.map { "\($0.name.zapJSON):\($0.json)" }.joined(separator: ",") }

    /// The message, followed by the fields as a JSON object.
    package var description: String { fields.isEmpty ? message : "\(message) {\(jsonMembers)}" }
}

/// The value of a field of a `ZapEntry`.
package protocol ZapValue {
    var zapJSON: String { get }
}

extension String: ZapValue {
    package var zapJSON: String { GoText.json(self, isHTMLSafe: false) }
}

extension Bool: ZapValue {
    package var zapJSON: String { description }
}

extension Int: ZapValue {
    package var zapJSON: String { description }
}

extension Duration: ZapValue {
    package var zapJSON: String { GoFormat.duration(self).zapJSON }
}

extension [String]: ZapValue {
    package var zapJSON: String { "[" + map(\.zapJSON).joined(separator: ",") + "]" }
}
