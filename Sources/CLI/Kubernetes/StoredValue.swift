/// The encoding of a value that kube-apiserver stored, recognised by its first bytes.
package enum StoredValue {
    /// The contents of a `runtime.Unknown`.
    case protobuf(apiVersion: String, kind: String, body: ArraySlice<UInt8>)
    /// Custom resources, CRDs and APIServices, and everything with `--storage-media-type application/json`.
    case json
    /// Encrypted at rest. The provider reads like `aescbc:v1:key1`.
    case encrypted(provider: [UInt8])

    package init?(_ bytes: [UInt8]) {
        if bytes.starts(with: "k8s\0".utf8) {
            guard let envelope = ProtobufMessage(bytes.dropFirst(4)), let type = envelope.message(1) else { return nil }
            self = .protobuf(apiVersion: type.text(1), kind: type.text(2), body: envelope.bytes(2) ?? [])
        } else if Self.isEncrypted(bytes) {
            let parts = bytes.dropFirst(8).prefix(200).split(separator: UInt8(ascii: ":"), maxSplits: 3).dropLast()
            self = .encrypted(provider: Array(parts.joined(separator: ":".utf8)))
        } else if bytes.first(where: { $0 > 0x20 }) == UInt8(ascii: "{") {
            self = .json
        } else {
            return nil
        }
    }

    package static func isEncrypted(_ bytes: [UInt8]) -> Bool { bytes.starts(with: "k8s:enc:".utf8) }
}
