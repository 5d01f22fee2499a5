import NIOHPACK

/// The request header fields that the gRPC server uses, and whether the header list is valid (RFC 9113 §8.2, §8.3).
///
/// The check is part of the one pass over the fields, so the library's own check is turned off.
struct RequestHeaders {
    private(set) var path = ""
    /// `grpc-encoding`: the algorithm of messages that are flagged as compressed.
    private(set) var encoding = ""
    private(set) var token: String?
    private(set) var hasLeader: String?
    private(set) var authorization: String?
    /// `grpc-timeout` in nanoseconds; nil if absent, negative if malformed.
    private(set) var timeout: Int64?
    private(set) var isPost = false
    private(set) var isGRPC = false
    /// The size of the header list, as defined in RFC 7541 §4.1.
    private(set) var bytes = 0
    /// Whether a field violates RFC 9113 §8.
    private var hasInvalidField = false
    /// One bit per pseudo-header seen, from the lowest: method, scheme, authority, path.
    private var pseudoFields: UInt8 = 0
    private var hasRegularFields = false

    var isMalformed: Bool { hasInvalidField || pseudoFields & 0b1011 != 0b1011 || path.isEmpty }

    init(_ headers: HPACKHeaders) {
        for (name, value, _) in headers { add(name, value) }
    }

    /// Switches on the length of the name first, which saves most string comparisons.
    private mutating func add(_ name: String, _ value: String) {
        let nameBytes = name.utf8.count
        bytes += nameBytes + value.utf8.count + 32
        if name.utf8.first == UInt8(ascii: ":") { return addPseudoField(name, value) }
        hasRegularFields = true
        switch nameBytes {
        case 2 where name == "te": if value != "trailers" { hasInvalidField = true }
        case 5 where name == "token": token = token ?? value
        case 9 where name == "hasleader": hasLeader = value
        case 12 where name == "content-type": isGRPC = Self.isGRPC(value.utf8)
        case 12 where name == "grpc-timeout": timeout = Self.nanoseconds(value.utf8)
        case 13 where name == "grpc-encoding": encoding = value
        case 13 where name == "authorization": authorization = authorization ?? value
        case 0: hasInvalidField = true
        // The connection-specific fields of HTTP/1 (RFC 9113 §8.2.2).
        case 7 where name == "upgrade", 10 where name == "connection" || name == "keep-alive",
            16 where name == "proxy-connection", 17 where name == "transfer-encoding":
            hasInvalidField = true
        default:
            if name.utf8.contains(where: { $0 <= 0x20 || $0 >= 0x7f || $0 == UInt8(ascii: ":") || (0x41...0x5a).contains($0) }) {
                hasInvalidField = true
            }
        }
    }

    private mutating func addPseudoField(_ name: String, _ value: String) {
        let bit: UInt8
        switch name {
        case ":method": (bit, isPost) = (1, value == "POST")
        case ":scheme": bit = 2
        case ":path": (bit, path) = (8, value)
        case ":authority": bit = 4
        default: (bit, hasInvalidField) = (0, true)
        }
        if hasRegularFields || pseudoFields & bit != 0 { hasInvalidField = true }
        pseudoFields |= bit
    }

    /// Matches `application/grpc`, optionally followed by a message format or parameters.
    private static func isGRPC(_ text: String.UTF8View) -> Bool {
        let type = "application/grpc".utf8
        guard text.starts(with: type) else { return false }
        guard let next = text.dropFirst(type.count).first else { return true }
        return next == UInt8(ascii: "+") || next == UInt8(ascii: ";")
    }

    /// Parses `grpc-timeout`: up to eight digits and a unit, such as `500m`. Returns -1 if malformed.
    static func nanoseconds(_ text: String.UTF8View) -> Int64 {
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
}
