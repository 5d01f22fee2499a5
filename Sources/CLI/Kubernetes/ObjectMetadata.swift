import GoCompat

/// The identity and lifecycle of a stored object, read without decoding the rest. The texts are not escaped.
package struct ObjectMetadata: Equatable, Sendable {
    /// An entry of `ownerReferences`.
    package struct Owner: Equatable, Sendable {
        package var apiVersion = ""
        package var kind = ""
        package var name = ""
        package var uid = ""
    }

    package var apiVersion = ""
    package var kind = ""
    /// Empty for an object that belongs to no namespace.
    package var namespace = ""
    package var name = ""
    package var uid = ""
    package var owners: [Owner] = []
    /// As in RFC 3339. Set while the object is terminating.
    package var deletionTimestamp: String?
    package var finalizers: [String] = []
    package var labels: [String: String] = [:]
    /// Only the short ones. Others may hold a copy of the whole object.
    package var annotations: [String: String] = [:]

    private static let maxAnnotationBytes = 253

    /// Returns nil if the value is not a Kubernetes object, or is encrypted (see `StoredValue.isEncrypted`).
    package init?(_ value: [UInt8]) {
        switch StoredValue(value) {
        case .protobuf(let apiVersion, let kind, let body):
            self.apiVersion = apiVersion
            self.kind = kind
            if let message = ProtobufMessage(body)?.message(1) { readMetadata(message) }
        case .json(let text): guard (try? readDocument(text)) == true else { return nil }
        case .encrypted, nil: return nil
        }
        if kind.isEmpty { return nil }
    }

    package var isSecret: Bool { apiVersion == "v1" && kind == "Secret" }

    /// The field numbers are those of `ObjectMeta` in k8s.io/apimachinery, which never change.
    private mutating func readMetadata(_ message: ProtobufMessage) {
        name = message.text(1)
        namespace = message.text(3)
        uid = message.text(5)
        deletionTimestamp = message.message(9)?.integer(1).map { RFC3339(seconds: $0).text() }
        for case (let number, .bytes(let bytes)) in message.fields {
            if number == 13, let owner = ProtobufMessage(bytes) {
                owners.append(
                    Owner(apiVersion: owner.text(5), kind: owner.text(1), name: owner.text(3), uid: owner.text(4)))
            } else if number == 11, let entry = ProtobufMessage(bytes) {
                labels[entry.text(1)] = entry.text(2)
            } else if number == 12, let entry = ProtobufMessage(bytes),
                entry.bytes(2)?.count ?? 0 <= Self.maxAnnotationBytes
            {
                annotations[entry.text(1)] = entry.text(2)
            } else if number == 14 {
                finalizers.append(String(decoding: bytes, as: UTF8.self))
            }
        }
    }

    /// Returns whether the document has a type and metadata. It stops there, which is usually before `spec`.
    private mutating func readDocument(_ text: [UInt8]) throws -> Bool {
        var reader = JSONReader(text)
        var isFirst = true
        var hasMetadata = false
        try reader.expect("{")
        while apiVersion.isEmpty || kind.isEmpty || !hasMetadata {
            guard let member = try reader.nextMemberName(isFirst: isFirst) else { return false }
            isFirst = false
            switch String(decoding: member, as: UTF8.self) {
            case "apiVersion": apiVersion = try reader.readText()
            case "kind": kind = try reader.readText()
            case "metadata":
                try readMetadata(&reader)
                hasMetadata = true
            default: try reader.skipValue()
            }
        }
        return true
    }

    private mutating func readMetadata(_ reader: inout JSONReader) throws {
        try reader.readMembers { member, reader in
            switch member {
            case "name": name = try reader.readText()
            case "namespace": namespace = try reader.readText()
            case "uid": uid = try reader.readText()
            case "deletionTimestamp":
                let time = try reader.readText()
                deletionTimestamp = time.isEmpty ? nil : time
            case "labels": try reader.readMembers { labels[$0] = try $1.readText() }
            case "annotations":
                try reader.readMembers { name, reader in
                    let text = try reader.readText()
                    if text.utf8.count <= Self.maxAnnotationBytes { annotations[name] = text }
                }
            case "finalizers": finalizers = try reader.readElements { try $0.readText() }
            case "ownerReferences": owners = try reader.readElements(Self.readOwner)
            default: try reader.skipValue()
            }
        }
    }

    private static func readOwner(_ reader: inout JSONReader) throws -> Owner {
        var owner = Owner()
        try reader.readMembers { member, reader in
            switch member {
            case "apiVersion": owner.apiVersion = try reader.readText()
            case "kind": owner.kind = try reader.readText()
            case "name": owner.name = try reader.readText()
            case "uid": owner.uid = try reader.readText()
            default: try reader.skipValue()
            }
        }
        return owner
    }
}

/// Each of these skips a value of another type, such as `null`, and treats it as empty.
extension JSONReader {
    fileprivate mutating func readText() throws -> String {
        var lookahead = self
        if lookahead.consume("\"") { return String(decoding: try string(), as: UTF8.self) }
        try skipValue()
        return ""
    }

    fileprivate mutating func readMembers(_ readValue: (String, inout JSONReader) throws -> Void) throws {
        guard consume("{") else { return try skipValue() }
        var isFirst = true
        while let name = try nextMemberName(isFirst: isFirst) {
            try readValue(String(decoding: name, as: UTF8.self), &self)
            isFirst = false
        }
    }

    fileprivate mutating func readElements<Element>(_ readElement: (inout JSONReader) throws -> Element) throws
        -> [Element]
    {
        guard consume("[") else {
            try skipValue()
            return []
        }
        var elements: [Element] = []
        while !consume("]") {
            if !elements.isEmpty { try expect(",") }
            elements.append(try readElement(&self))
        }
        return elements
    }
}
