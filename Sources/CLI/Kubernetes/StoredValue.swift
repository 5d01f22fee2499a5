/// The encoding of a value that kube-apiserver stored, recognised by its first bytes.
package enum StoredValue {
    /// The contents of a `runtime.Unknown`.
    case protobuf(apiVersion: String, kind: String, body: ArraySlice<UInt8>)
    /// Custom resources, CRDs and APIServices, and everything with `--storage-media-type application/json`.
    case json(text: [UInt8])
    /// Encrypted at rest. The provider reads like `aescbc:v1:key1`.
    case encrypted(provider: [UInt8])

    package init?(_ stored: [UInt8]) {
        guard let bytes = CompressedValue.unwrap(stored) else { return nil }
        if bytes.starts(with: "k8s\0".utf8) {
            guard let envelope = ProtobufMessage(bytes.dropFirst(4)), let type = envelope.message(1) else { return nil }
            self = .protobuf(apiVersion: type.text(1), kind: type.text(2), body: envelope.bytes(2) ?? [])
        } else if Self.isEncrypted(bytes) {
            let parts = bytes.dropFirst(8).prefix(200).split(separator: UInt8(ascii: ":"), maxSplits: 3).dropLast()
            self = .encrypted(provider: Array(parts.joined(separator: ":".utf8)))
        } else if bytes.first(where: { $0 > 0x20 }) == UInt8(ascii: "{") {
            self = .json(text: bytes)
        } else {
            return nil
        }
    }

    package static func isEncrypted(_ bytes: [UInt8]) -> Bool { bytes.starts(with: "k8s:enc:".utf8) }

    /// By the tag "self-described CBOR" of RFC 8949 §3.4.6.
    static func isCBOR(_ bytes: [UInt8]) -> Bool {
        CompressedValue.unwrap(bytes)?.starts(with: [0xd9, 0xd9, 0xf7]) == true
    }

    /// Whether the encryption authenticates the key, as that of every provider but two does.
    package static func isBoundToKey(_ bytes: [UInt8]) -> Bool {
        isEncrypted(bytes) && !["aescbc:", "secretbox:"].contains { bytes.dropFirst(8).starts(with: $0.utf8) }
    }

    private static func hasBinaryPrefix(_ bytes: [UInt8]) -> Bool {
        bytes.starts(with: "k8s\0".utf8) || CompressedValue.isOne(bytes) || isCBOR(bytes)
    }

    /// For a value that could not be decoded, what it is; nil if it does not seem to be a Kubernetes object at all.
    package static func obstacle(to bytes: [UInt8], at key: [UInt8]) -> String? {
        if isEncrypted(bytes) { return "encrypted at rest" }
        if isCBOR(bytes) { return "stored as CBOR" }
        return hasBinaryPrefix(bytes) || ObjectMetadata(bytes) != nil || mayBeSecret(bytes, at: key)
            ? "malformed, too large or in an unknown form" : nil
    }

    /// Whether the key is that of a Secret, so that a value which is not decoded must be hidden. Outside the default prefix,
    /// the value must be one of kube-apiserver too, because other programs use such keys.
    package static func mayBeSecret(_ bytes: [UInt8], at key: [UInt8]) -> Bool {
        guard key.starts(with: ObjectKey.defaultPrefix.utf8) || hasBinaryPrefix(bytes), !isEncrypted(bytes) else {
            return false
        }
        return key.split(separator: UInt8(ascii: "/")).dropLast(2).last?.elementsEqual("secrets".utf8) == true
    }
}
