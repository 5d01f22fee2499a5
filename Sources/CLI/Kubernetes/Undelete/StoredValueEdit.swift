import GoCompat

/// The edits that an undelete makes to a stored object. They keep all other fields, and return nil for an unreadable
/// value. The result is not compressed, which kube-apiserver reads under any configuration.
enum StoredValueEdit {
    /// The field numbers of `raw` in the envelope, of `metadata` in the object, and of `ownerReferences` in that.
    private static let raw = 2
    private static let metadata = 1
    private static let owners = 13
    /// Those of `status` in a Pod, and of `phase` and `qosClass` in that.
    static let status = 3
    static let phase = 1
    static let qosClass = 9

    /// Returns `value` with the owner references of `source`, or with none.
    static func replacingOwners(in value: [UInt8], from source: [UInt8] = []) -> [UInt8]? {
        if case .json = StoredValue(value) {
            let references = ObjectDecoder.decode(source)?.member("metadata", "ownerReferences")
            return editJSON(value, member: "metadata") { $0?.setting("ownerReferences", to: references) }
        }
        let references =
            ProtobufMessage((CompressedValue.unwrap(source) ?? []).dropFirst(4))?.message(raw)?.message(metadata)?
            .repeated(owners) ?? []
        return editProtobuf(value, field: metadata) { ProtobufMessage.replacing(owners, in: $0, with: references) }
    }

    /// Returns the Pod with the status of a new one. That includes the QoS class, which kube-apiserver lets no kubelet
    /// change.
    static func resettingStatus(ofPod value: [UInt8]) -> [UInt8]? {
        if case .json = StoredValue(value) {
            return editJSON(value, member: "status") {
                JSONValue.object([]).setting("phase", to: JSONValue("Pending")).setting(
                    "qosClass", to: $0?.member("qosClass"))
            }
        }
        return editProtobuf(value, field: status) { old in
            let kept =
                ProtobufMessage.replacing(qosClass, in: [], with: ProtobufMessage(old)?.repeated(qosClass) ?? []) ?? []
            return ProtobufMessage.replacing(phase, in: kept[...], with: [ArraySlice("Pending".utf8)])
        }
    }

    private static func editProtobuf(_ value: [UInt8], field: Int, _ edit: (ArraySlice<UInt8>) -> [UInt8]?) -> [UInt8]?
    {
        guard let value = CompressedValue.unwrap(value), case .protobuf(_, _, let body) = StoredValue(value),
            let new = ProtobufMessage(body)?.bytes(field).flatMap(edit),
            let object = ProtobufMessage.replacing(field, in: body, with: [new[...]]),
            let envelope = ProtobufMessage.replacing(raw, in: value.dropFirst(4), with: [object[...]])
        else { return nil }
        return Array(value.prefix(4)) + envelope
    }

    private static func editJSON(_ value: [UInt8], member: String, _ edit: (JSONValue?) -> JSONValue?) -> [UInt8]? {
        ObjectDecoder.decode(value).map { Array(encode($0.setting(member, to: edit($0.member(member)))).utf8) }
    }

    private static func encode(_ value: JSONValue) -> String {
        switch value {
        case .null: "null"
        case .bool(let truth): "\(truth)"
        case .number(let digits): String(decoding: digits, as: UTF8.self)
        case .string(let bytes): "\"" + String(decoding: bytes.flatMap(escape), as: UTF8.self) + "\""
        case .array(let elements): "[" + elements.map(encode).joined(separator: ",") + "]"
        case .object(let members):
            "{" + members.map { "\(encode(.string($0.name))):\(encode($0.value))" }.joined(separator: ",") + "}"
        }
    }

    private static func escape(_ byte: UInt8) -> [UInt8] {
        guard byte < 0x20 || "\"\\".utf8.contains(byte) else { return [byte] }
        return Array("\\u00\(byte >> 4)\(String(byte & 15, radix: 16))".utf8)
    }
}
