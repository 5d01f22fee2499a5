import FoundationEssentials

/// The user name and password of HTTP Basic authentication (RFC 7617).
struct BasicCredentials: Equatable {
    var user: [UInt8]
    var password: [UInt8]

    /// Returns nil for another scheme, or if the value is not the base64 of `user:password`. The scheme is
    /// case-insensitive.
    init?(_ field: [UInt8]) {
        let scheme = Array("basic ".utf8)
        guard field.count > scheme.count,
            zip(field, scheme).allSatisfy({ $0 == $1 || ($0 | 0x20) == $1 && $1 != UInt8(ascii: " ") }),
            let text = BasicCredentials.decode(field.dropFirst(scheme.count)),
            let colon = text.firstIndex(of: UInt8(ascii: ":"))
        else { return nil }
        user = Array(text[..<colon])
        password = Array(text[(colon + 1)...])
    }

    /// Decodes padded base64 (RFC 4648 §4); returns nil for anything else.
    private static func decode(_ text: ArraySlice<UInt8>) -> [UInt8]? {
        // Foundation also accepts misplaced and surplus padding.
        let equals = UInt8(ascii: "=")
        let padding = text.drop { $0 != equals }
        guard text.count % 4 == 0, padding.count <= 2, padding.allSatisfy({ $0 == equals }) else { return nil }
        return Data(base64Encoded: Data(text)).map { Array($0) }
    }
}
