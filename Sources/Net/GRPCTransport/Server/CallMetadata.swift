import NIOCore

/// The request header fields that a gRPC call uses. All others are discarded.
struct CallMetadata {
    /// `grpc-encoding`: the algorithm of messages that are flagged as compressed.
    private(set) var encoding = ""
    /// `grpc-timeout`, as it was sent.
    private(set) var timeout: String?
    private(set) var token: String?
    private(set) var hasLeader: String?
    private(set) var authorization: String?
    private(set) var clientAPIVersion: String?
    /// Whether a web page sent the request.
    private(set) var isFromWebPage = false
    /// The size of these values and of the path.
    private(set) var keptBytes: Int

    init(_ head: StreamHead) {
        keptBytes = head.path.utf8.count
        for (name, value) in head.fields {
            switch name {
            case "grpc-encoding": encoding = value
            case "grpc-timeout": timeout = value
            case "token": token = token ?? value
            case "hasleader": hasLeader = value
            case "authorization": authorization = authorization ?? value
            case "client-api-version": clientAPIVersion = clientAPIVersion ?? value
            case "origin": isFromWebPage = true
            case "sec-fetch-site": isFromWebPage = isFromWebPage || value != "none"
            default: continue
            }
            keptBytes += value.utf8.count
        }
    }

    /// Parses `grpc-timeout`: up to eight digits and a unit, such as `500m`. Nil if it is malformed.
    static func duration(ofTimeout text: String) -> TimeAmount? {
        let digits = text.utf8.dropLast()
        guard (1...8).contains(digits.count), digits.allSatisfy({ UInt8(ascii: "0")...UInt8(ascii: "9") ~= $0 }) else {
            return nil
        }
        let number = digits.reduce(Int64(0)) { $0 * 10 + Int64($1 - UInt8(ascii: "0")) }
        let unit: TimeAmount
        switch text.utf8.last {
        case UInt8(ascii: "n"): unit = .nanoseconds(1)
        case UInt8(ascii: "u"): unit = .microseconds(1)
        case UInt8(ascii: "m"): unit = .milliseconds(1)
        case UInt8(ascii: "S"): unit = .seconds(1)
        case UInt8(ascii: "M"): unit = .minutes(1)
        case UInt8(ascii: "H"): unit = .hours(1)
        default: return nil
        }
        // 36 years can be added to any time without an overflow.
        return .nanoseconds(min(number, (1 << 60) / unit.nanoseconds) * unit.nanoseconds)
    }
}
