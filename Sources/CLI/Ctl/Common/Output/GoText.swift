import Discovery

/// Escapes text as Go's `net/url`, `path` and `encoding/json` do, so that requests and output match etcdctl's.
enum GoText {
    /// Validates a peer URL. Returns etcd's error message, or nil if the URL is valid.
    static func validationError(ofMemberURL text: String) -> String? {
        do { _ = try EndpointURL(parsing: text) } catch { return error.text }
        return nil
    }

    /// Escapes a query or form value. A space becomes `+`.
    static func queryEscaped(_ bytes: some Sequence<UInt8>) -> String {
        escaped(bytes) { isUnreserved($0) ? true : $0 == 0x20 ? nil : false }
    }

    /// Escapes a path, except for the delimiters that Go leaves unescaped.
    static func pathEscaped(_ path: String) -> String {
        escaped(path.utf8) { isUnreserved($0) || "$&+,/:;=@".utf8.contains($0) }
    }

    /// Returns an absolute path without empty, `.` or `..` components. A trailing slash is kept, and `..` cannot escape the root.
    static func cleaned(path: String) -> String {
        var parts: [Substring] = []
        for part in path.split(separator: "/") where part != "." {
            if part == ".." { _ = parts.popLast() } else { parts.append(part) }
        }
        if parts.isEmpty { return "/" }
        return "/" + parts.joined(separator: "/") + (path.hasSuffix("/") ? "/" : "")
    }

    /// Returns a quoted JSON string. As in Go, `<`, `>` and `&` are also escaped.
    static func json(_ text: String) -> String {
        var result = "\""
        for scalar in text.unicodeScalars {
            switch scalar {
            case "\"": result += "\\\""
            case "\\": result += "\\\\"
            case "\n": result += "\\n"
            case "\r": result += "\\r"
            case "\t": result += "\\t"
            case "<", ">", "&", "\u{2028}", "\u{2029}", "\u{0}"..<" ":
                let hex = String(scalar.value, radix: 16)
                result += "\\u" + String(repeating: "0", count: 4 - hex.count) + hex
            default: result.unicodeScalars.append(scalar)
            }
        }
        return result + "\""
    }

    /// - Parameter keeps: Returns true to keep the byte, false to encode it as `%XX`, or nil to write `+`.
    private static func escaped(_ bytes: some Sequence<UInt8>, keeps: (UInt8) -> Bool?) -> String {
        var result = ""
        for byte in bytes {
            switch keeps(byte) {
            case true?: result.unicodeScalars.append(Unicode.Scalar(byte))
            case nil: result += "+"
            case false?:
                let hex = String(byte, radix: 16, uppercase: true)
                result += byte < 16 ? "%0\(hex)" : "%\(hex)"
            }
        }
        return result
    }

    private static func isUnreserved(_ byte: UInt8) -> Bool {
        switch byte {
        case 0x30...0x39, 0x41...0x5a, 0x61...0x7a, 0x2d, 0x5f, 0x2e, 0x7e: true
        default: false
        }
    }
}
