import GoCompat
import History
import Kubernetes
import OperatorText

/// One key in the file that `dump` writes and `load` reads. See "The file" in docs/dump.md.
package struct DumpLine: Equatable, Sendable {
    /// Why a line is rejected.
    package struct Invalid: Error, Equatable {
        package let reason: String
    }

    /// Nil if the line names no API.
    package private(set) var space: KeySpace?
    package private(set) var key: [UInt8] = []
    package private(set) var value: [UInt8] = []
    package private(set) var isDirectory: Bool = false
    /// Whether the key had a lease or a TTL.
    package private(set) var expires: Bool = false

    // MARK: Writing

    /// The last line of a dump that has failed.
    package static let failure: [UInt8] = Array(#"{"error":"the dump has failed, and lacks keys"}\#n"#.utf8)

    /// Appends the line for a key. It has no revisions, so that it changes only with the key's contents.
    package static func append(_ key: [UInt8], _ state: KeyState, in space: KeySpace, to text: inout [UInt8]) {
        let isKeyText: Bool = SafeText.isText(key[...]) && !looksEncoded(key)
        text += (isKeyText ? #"{"key":"# : #"{"keyBase64":"#).utf8
        (isKeyText ? JSONValue.string(key) : JSONValue(base64: key)).append(to: &text)
        if state.isDirectory {
            text += #","dir":true"#.utf8
        } else {
            let isText: Bool = SafeText.isText(state.value[...])
            text += (isText ? #","value":"# : #","valueBase64":"#).utf8
            (isText ? JSONValue.string(state.value) : JSONValue(base64: state.value)).append(to: &text)
        }
        if state.lease != 0 { text += #","lease":"\#(GoFormat.lease(state.lease))""#.utf8 }
        if let time = state.expirationTime { text += #","expiration":"\#(RFC3339(nanoseconds: time).text())""#.utf8 }
        text += (space == .v2 ? #","api":"v2"}"# + "\n" : "}\n").utf8
    }

    // MARK: Reading

    private static let byteOrderMark: [UInt8] = [0xef, 0xbb, 0xbf]
    private static let etcdctlReason: String =
        "this is the JSON of etcdctl, whose keys and values are in base64; make the file with `etclitectl dump`, which also reads etcd"

    /// Returns nil for an empty line.
    package init?(parsing line: [UInt8]) throws(Invalid) {
        let text: [UInt8] = line.starts(with: Self.byteOrderMark) ? Array(line.dropFirst(3)) : line
        if text.allSatisfy({ $0 == 0x20 || $0 == 0x09 || $0 == 0x0d || $0 == 0x0a }) { return nil }
        guard SafeText.isUTF8(text[...]) else { throw Invalid(reason: "it is not UTF-8; save the file as UTF-8") }
        var fields: Fields = Fields()
        var reader: JSONReader = JSONReader(text)
        guard !reader.consume("[") else {
            throw Invalid(
                reason: "it begins an array, but each line must be one JSON object; split it with jq -c '.[]'")
        }
        do {
            try reader.expect("{")
            var isFirst: Bool = true
            while let name = try reader.nextMemberName(isFirst: isFirst) {
                try fields.read(String(decoding: name, as: UTF8.self), from: &reader)
                isFirst = false
            }
            try reader.expectEnd()
        } catch let error as JSONValue.Malformed {
            throw Invalid(
                reason:
                    "\(SafeText.escaped(error.message.utf8)); each line must be one JSON object, as `etclitectl dump` writes it"
            )
        } catch { throw error as? Invalid ?? Invalid(reason: "\(error)") }
        guard !reader.hasLoneSurrogate else {
            throw Invalid(reason: "it has half of a surrogate pair; give such bytes as keyBase64 or valueBase64")
        }
        try self.init(fields)
    }

    private init(_ fields: Fields) throws(Invalid) {
        guard let key = try fields.bytes(fields.key, or: fields.keyBase64, named: "key"), !key.isEmpty else {
            throw Invalid(reason: "the key is missing or empty")
        }
        let value: [UInt8]? = try fields.bytes(fields.value, or: fields.valueBase64, named: "value")
        guard (value == nil) == fields.isDirectory else {
            throw Invalid(
                reason: value == nil ? #"the value is missing; an empty one is "value":"""# : "a directory has no value"
            )
        }
        guard fields.keyBase64 != nil || !Self.looksEncoded(key) else { throw Invalid(reason: Self.etcdctlReason) }
        if let api = fields.api {
            space = KeySpace.allCases.first { $0.name.utf8.elementsEqual(api) }
            guard space != nil else { throw Invalid(reason: "api must be v2 or v3") }
        }
        self.key = key
        self.value = value ?? []
        isDirectory = fields.isDirectory
        expires = fields.expires
    }

    /// Whether the key is the base64 of a path. `jq` can strip the lines of etcdctl of all else that gives them away.
    private static func looksEncoded(_ key: [UInt8]) -> Bool {
        guard key.first == UInt8(ascii: "L"), key.count.isMultiple(of: 4), let path = Base64.decoded(key) else {
            return false
        }
        return path.first == UInt8(ascii: "/") && SafeText.isText(path[...])
    }

    private struct Fields {
        var key: [UInt8]?
        var keyBase64: [UInt8]?
        var value: [UInt8]?
        var valueBase64: [UInt8]?
        var api: [UInt8]?
        var isDirectory: Bool = false
        var expires: Bool = false

        /// An unknown field is an error, because it may change the meaning of the others, as in Consul's export.
        mutating func read(_ name: String, from reader: inout JSONReader) throws {
            /// Parsing an array takes many times its size.
            func scalar() throws -> JSONValue {
                guard !reader.consume("["), !reader.consume("{") else {
                    throw Invalid(reason: "\(name) must be a string; put it in quotes")
                }
                return try reader.parseValue()
            }
            func set(_ field: inout [UInt8]?) throws {
                guard field == nil else { throw Invalid(reason: "\(name) is given twice") }
                guard case .string(let text) = try scalar() else {
                    throw Invalid(reason: "\(name) must be a string; put it in quotes")
                }
                field = text
            }
            switch name {
            case "key": try set(&key)
            case "value": try set(&value)
            case "keyBase64": try set(&keyBase64)
            case "valueBase64": try set(&valueBase64)
            case "api": try set(&api)
            case "dir":
                guard case .bool(let flag) = try scalar() else {
                    throw Invalid(reason: "dir must be true or false")
                }
                isDirectory = flag
            case "lease", "expiration", "ttl":
                if ![.null, .string([]), JSONValue(0)].contains(try scalar()) { expires = true }
            // The other fields of `ls -w json`.
            case "createRevision", "modRevision", "version", "createdIndex", "modifiedIndex":
                _ = try scalar()
            case "header", "kvs", "count", "create_revision", "mod_revision":
                throw Invalid(reason: DumpLine.etcdctlReason)
            case "error": throw Invalid(reason: "the dump that wrote it has failed, so it lacks keys")
            case "flags":
                throw Invalid(
                    reason:
                        "this is an export of Consul, whose values are in base64; rename value to valueBase64, and remove flags"
                )
            default:
                throw Invalid(
                    reason:
                        "unknown field \(GoFormat.quoted(SafeText.shortened(name, to: 60))); `etclitectl dump` writes the form that load reads"
                )
            }
        }

        /// `ls -w json` gives both forms for invalid UTF-8. If they disagree, one has been edited.
        func bytes(_ text: [UInt8]?, or base64: [UInt8]?, named name: String) throws(Invalid) -> [UInt8]? {
            guard let base64 else { return text }
            guard let bytes = Base64.decoded(base64), Base64.encoded(bytes) == base64 else {
                throw Invalid(reason: "\(name)Base64 is not valid base64")
            }
            guard text?.elementsEqual(String(decoding: bytes, as: UTF8.self).utf8) ?? true else {
                throw Invalid(reason: "\(name) and \(name)Base64 differ; remove one of them")
            }
            return bytes
        }
    }
}
