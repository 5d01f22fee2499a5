import GoCompat

/// A request header field, with the parsed form of what a gRPC call uses.
struct HeaderField {
    enum Name: UInt8 {
        case method, scheme, authority, path
        case contentType, encoding, timeout, te, token, hasLeader, authorization, clientAPIVersion, origin
        /// A connection-specific field of HTTP/1, such as `connection` (RFC 9113 §8.2.2).
        case forbidden
        /// A name with characters that HTTP/2 forbids, or an unknown pseudo-header.
        case malformed
        case other

        private static let byText: [String: Name] = [
            ":method": .method, ":scheme": .scheme, ":authority": .authority, ":path": .path, "content-type": .contentType,
            "grpc-encoding": .encoding, "client-api-version": .clientAPIVersion, "origin": .origin,
            "grpc-timeout": .timeout, "te": .te, "token": .token, "hasleader": .hasLeader, "authorization": .authorization,
            "connection": .forbidden, "keep-alive": .forbidden,
            "proxy-connection": .forbidden, "transfer-encoding": .forbidden, "upgrade": .forbidden,
        ]

        init(_ text: [UInt8]) {
            if let name = Self.byText[String(escapingNonASCII: text)] {
                self = name
            } else {
                let isMalformed =
                    text.isEmpty
                    || text.contains { $0 <= 0x20 || $0 >= 0x7f || $0 == UInt8(ascii: ":") || (0x41...0x5a).contains($0) }
                self = isMalformed ? .malformed : .other
            }
        }
    }

    enum Value {
        case none
        /// Whether `:method`, `content-type` or `te` has the value that gRPC requires.
        case isExpected(Bool)
        /// Nanoseconds; negative if malformed.
        case time(Int64)
    }

    let name: Name
    let nameBytes: Int
    /// The entry size, as defined in RFC 7541 §4.1.
    let size: Int
    let value: Value
    let plain: PlainField

    init(name: Name, nameText: String, nameBytes: Int, value text: [UInt8]) {
        switch name {
        // The values that are compared as strings. An escaped path names the same v2 key.
        case .path, .encoding, .token, .hasLeader, .authorization, .clientAPIVersion:
            plain = (nameText, String(escapingNonASCII: text))
        default: plain = (nameText, String(decoding: text, as: UTF8.self))
        }
        self.name = name
        self.nameBytes = nameBytes
        size = nameBytes + text.count + 32
        value =
            switch name {
            case .method: .isExpected(text.elementsEqual("POST".utf8))
            case .te: .isExpected(text.elementsEqual("trailers".utf8))
            case .contentType: .isExpected(Self.isGRPC(text))
            case .timeout: .time(Self.nanoseconds(text))
            default: .none
            }
    }

    /// Matches `application/grpc`, optionally followed by a message format or parameters.
    private static func isGRPC(_ text: [UInt8]) -> Bool {
        let type = "application/grpc".utf8
        guard text.starts(with: type) else { return false }
        return text.count == type.count || text[type.count] == UInt8(ascii: "+") || text[type.count] == UInt8(ascii: ";")
    }

    /// Parses `grpc-timeout`: up to eight digits and a unit, such as `500m`. Returns -1 if malformed.
    static func nanoseconds(_ text: [UInt8]) -> Int64 {
        guard let unit = text.last, (2...9).contains(text.count) else { return -1 }
        var number: Int64 = 0
        for digit in text.dropLast() {
            guard (0x30...0x39).contains(digit) else { return -1 }
            number = number * 10 + Int64(digit - 0x30)
        }
        let factor: Int64
        switch unit {
        case UInt8(ascii: "n"): factor = 1
        case UInt8(ascii: "u"): factor = 1_000
        case UInt8(ascii: "m"): factor = 1_000_000
        case UInt8(ascii: "S"): factor = 1_000_000_000
        case UInt8(ascii: "M"): factor = 60_000_000_000
        case UInt8(ascii: "H"): factor = 3_600_000_000_000
        default: return -1
        }
        let (time, isTooLong) = number.multipliedReportingOverflow(by: factor)
        return isTooLong ? .max : time
    }

    /// The HPACK static table, starting at index 1 (RFC 7541, Appendix A).
    static let staticTable: [HeaderField] = [
        ":authority", ":method=GET", ":method=POST", ":path=/", ":path=/index.html", ":scheme=http", ":scheme=https",
        ":status=200", ":status=204",
        ":status=206", ":status=304", ":status=400", ":status=404", ":status=500", "accept-charset",
        "accept-encoding=gzip, deflate",
        "accept-language", "accept-ranges", "accept", "access-control-allow-origin", "age", "allow", "authorization",
        "cache-control",
        "content-disposition", "content-encoding", "content-language", "content-length", "content-location", "content-range",
        "content-type",
        "cookie", "date", "etag", "expect", "expires", "from", "host", "if-match", "if-modified-since", "if-none-match",
        "if-range",
        "if-unmodified-since", "last-modified", "link", "location", "max-forwards", "proxy-authenticate", "proxy-authorization",
        "range", "referer",
        "refresh", "retry-after", "server", "set-cookie", "strict-transport-security", "transfer-encoding", "user-agent", "vary",
        "via",
        "www-authenticate",
    ].map { (text: String) in
        let parts = text.split(separator: "=", maxSplits: 1)
        let name = Array((parts.first ?? "").utf8)
        return HeaderField(
            name: Name(name), nameText: String(decoding: name, as: UTF8.self), nameBytes: name.count,
            value: parts.count > 1 ? Array(parts[1].utf8) : [])
    }
}
