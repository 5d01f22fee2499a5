import GoCompat
import Kubernetes
import OperatorText

/// A stored value in a form for reading. Every text is safe for a terminal, whatever the bytes are.
package struct ValueDisplay {
    package enum Format: String, Sendable {
        case text, json, kubernetes, encrypted, hidden, binary
    }

    private enum Content {
        case text, binary
        case json(JSONValue)
        case kubernetes(ObjectMetadata)
        case encrypted(provider: String)
        /// A Secret that cannot be decoded, so that its data cannot be told from the rest.
        case hidden
    }

    /// Larger JSON is shown as text, because the parsed form is many times larger.
    private static let maxJSONBytes = 2 << 20
    /// The longest value that `inline` shows.
    private static let maxInlineBytes = 60

    private let bytes: [UInt8]
    private let content: Content
    private let modRevision: Int64?
    private let options: KubernetesObject.Options

    /// The revision and the options apply to Kubernetes objects.
    package init(
        _ bytes: [UInt8], of key: [UInt8], modRevision: Int64? = nil, options: KubernetesObject.Options = .init()
    ) {
        self.bytes = bytes
        content = Self.classify(bytes, of: options.showsSecrets ? [] : key)
        self.modRevision = modRevision
        self.options = options
    }

    private static func classify(_ bytes: [UInt8], of key: [UInt8]) -> Content {
        if let metadata = ObjectMetadata(bytes) { return .kubernetes(metadata) }
        if case .encrypted(let provider) = StoredValue(bytes) {
            return .encrypted(provider: SafeText.escaped(provider))
        }
        if StoredValue.mayBeSecret(bytes, at: key) { return .hidden }
        guard SafeText.isText(bytes[...]) else { return .binary }
        guard bytes.count <= maxJSONBytes, let first = bytes.first(where: { $0 > 0x20 }), "{[".utf8.contains(first)
        else {
            return .text
        }
        var reader = JSONReader(bytes)
        return (try? reader.parseDocument()).map(Content.json) ?? .text
    }

    package var format: Format {
        switch content {
        case .text: .text
        case .binary: .binary
        case .json: .json
        case .kubernetes: .kubernetes
        case .encrypted: .encrypted
        case .hidden: .hidden
        }
    }

    package var object: ObjectMetadata? { if case .kubernetes(let metadata) = content { metadata } else { nil } }

    var decoded: KubernetesObject? {
        object == nil ? nil : KubernetesObject(bytes, modRevision: modRevision, options: options)
    }

    /// The whole value on one line, if it is short: `"text"`, or `X'00FF'`.
    package var inline: String? {
        guard bytes.count <= Self.maxInlineBytes else { return nil }
        switch content {
        case .text: return GoFormat.quoted(bytes)
        case .json: return SafeText.escaped(bytes)
        case .binary: return bytes.count * 2 <= Self.maxInlineBytes ? "X'\(Hex.encoded(bytes, uppercase: true))'" : nil
        case .kubernetes, .encrypted, .hidden: return nil
        }
    }

    /// One short line: the value itself, or its type and size.
    package var summary: String {
        if let inline { return inline }
        let size = GoFormat.size(Int64(bytes.count))
        switch content {
        case .encrypted(let provider): return "encrypted by Kubernetes with \(provider) (\(size))"
        case .kubernetes(let metadata): return "\(metadata.summary) (\(size))"
        case .hidden: return "a Secret that cannot be decoded (\(size))"
        case .binary: return "binary (\(size))"
        case .text, .json: return "\(SafeText.escaped(bytes.prefix(Self.maxInlineBytes)))… (\(size))"
        }
    }

    /// The whole value: YAML, pretty-printed JSON, text, or a hexadecimal dump.
    package var lines: [String] {
        var output = DisplayLines()
        switch content {
        case .text: output.add(text: bytes[...])
        case .binary: output.add(binary: bytes[...])
        case .json(let json): json.write(to: &output)
        case .encrypted, .hidden: output.add(summary)
        case .kubernetes(let metadata):
            if let decoded {
                YAMLWriter.write(decoded.tree, to: &output)
            } else if metadata.isSecret, !options.showsSecrets {
                output.add(summary + ", which cannot be decoded")
            } else if SafeText.isText(bytes[...]) {
                output.add(text: bytes[...])
            } else {
                output.add(binary: bytes[...])
            }
        }
        return output.lines
    }

    /// The hexadecimal dump of the first bytes.
    func dump(upTo end: Int) -> [String] {
        var output: DisplayLines = DisplayLines()
        output.add(binary: bytes.prefix(end))
        return output.lines
    }

    package var text: String { lines.joined(separator: "\n") }
}
