/// Edits `ownerReferences` in a stored protobuf object, and keeps all other bytes.
enum OwnerReferences {
    /// The field numbers of `raw` in the envelope, of `metadata` in the object, and of `ownerReferences` in that.
    private static let (raw, metadata, owners) = (2, 1, 13)

    /// Returns `value` with the references of `source`, or with none. Nil unless it is protobuf.
    static func replacing(in value: [UInt8], from source: [UInt8] = []) -> [UInt8]? {
        guard case .protobuf(_, _, let body) = StoredValue(value), let old = ProtobufMessage(body)?.bytes(metadata) else {
            return nil
        }
        let references = ProtobufMessage(source.dropFirst(4))?.message(raw)?.message(metadata)?.repeated(owners) ?? []
        guard let new = ProtobufMessage.replacing(owners, in: old, with: references),
            let object = ProtobufMessage.replacing(metadata, in: body, with: [new[...]]),
            let envelope = ProtobufMessage.replacing(raw, in: value.dropFirst(4), with: [object[...]])
        else { return nil }
        return Array(value.prefix(4)) + envelope
    }
}
