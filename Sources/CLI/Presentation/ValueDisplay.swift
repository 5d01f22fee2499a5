import GoCompat

/// A stored value in a form for reading. Every text is safe for a terminal, whatever the bytes are.
package struct ValueDisplay {
    package enum Format: String, Sendable {
        case text, json, kubernetes, encrypted, binary
    }

    private enum Content {
        case text, binary
        case json(JSONValue)
        case protobuf(KubernetesObject, ArraySlice<UInt8>)
        case encrypted(provider: String)
    }

    /// Larger JSON is shown as text, because the parsed form is many times larger.
    private static let maxJSONBytes = 2 << 20
    /// The longest value that `inline` shows.
    private static let maxInlineBytes = 60

    private let bytes: [UInt8]
    private let content: Content

    package init(_ bytes: [UInt8]) { (self.bytes, content) = (bytes, Self.classify(bytes)) }

    private static func classify(_ bytes: [UInt8]) -> Content {
        if bytes.starts(with: "k8s\0".utf8), let envelope = ProtobufMessage(bytes.dropFirst(4)),
            let object = KubernetesObject(envelope: envelope)
        {
            return .protobuf(object, envelope.bytes(2) ?? [])
        }
        if bytes.starts(with: "k8s:enc:".utf8) {
            // The provider, its version and the key's name precede the ciphertext.
            let parts = bytes.dropFirst(8).prefix(200).split(separator: UInt8(ascii: ":"), maxSplits: 3).dropLast()
            return .encrypted(provider: parts.map { SafeText.escaped($0) }.joined(separator: ":"))
        }
        guard SafeText.isText(bytes[...]) else { return .binary }
        guard bytes.count <= maxJSONBytes, let first = bytes.first(where: { $0 > 0x20 }), "{[".utf8.contains(first) else {
            return .text
        }
        var reader = JSONReader(bytes)
        return (try? reader.parseDocument()).map(Content.json) ?? .text
    }

    package var format: Format {
        switch content {
        case .text: .text
        case .binary: .binary
        case .json: object == nil ? .json : .kubernetes
        case .protobuf: .kubernetes
        case .encrypted: .encrypted
        }
    }

    package var object: KubernetesObject? {
        switch content {
        case .json(let json): KubernetesObject(json)
        case .protobuf(let object, _): object
        case .text, .binary, .encrypted: nil
        }
    }

    /// The whole value on one line, if it is short: `"text"`, or `X'00FF'`.
    package var inline: String? {
        guard bytes.count <= Self.maxInlineBytes else { return nil }
        switch content {
        case .text: return GoFormat.quoted(bytes)
        case .json: return SafeText.escaped(bytes)
        case .binary: return bytes.count * 2 <= Self.maxInlineBytes ? "X'\(Hex.encoded(bytes, uppercase: true))'" : nil
        case .protobuf, .encrypted: return nil
        }
    }

    /// One short line: the value itself, or its type and size.
    package var summary: String {
        if let inline { return inline }
        let size = GoFormat.size(Int64(bytes.count))
        if let object { return "\(object.summary) (\(size))" }
        switch content {
        case .encrypted(let provider): return "encrypted by Kubernetes with \(provider) (\(size))"
        case .binary, .protobuf: return "binary (\(size))"
        case .text, .json: return "\(SafeText.escaped(bytes.prefix(Self.maxInlineBytes)))… (\(size))"
        }
    }

    /// The whole value: a tree of fields, pretty-printed JSON, text, or a hexadecimal dump.
    package var lines: [String] {
        var output = DisplayLines()
        switch content {
        case .text: output.add(text: bytes[...])
        case .binary: output.add(binary: bytes[...])
        case .json(let json): json.write(to: &output)
        case .encrypted: output.add(summary)
        case .protobuf(let object, let body):
            output.add("apiVersion: " + object.apiVersion)
            output.add("kind: " + object.kind)
            if let message = ProtobufMessage(body) {
                ProtobufTree.write(message, schema: object.schema, to: &output)
            } else {
                ProtobufTree.write(leaf: body, "raw", to: &output, depth: 0)
            }
        }
        return output.lines
    }

    package var text: String { lines.joined(separator: "\n") }
}
