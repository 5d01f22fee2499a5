import NIOCore

/// The request header fields that a gRPC call uses. All others are discarded.
struct CallMetadata {
    /// `grpc-encoding`: the algorithm of messages that are flagged as compressed.
    private(set) var encoding = ""
    private(set) var timeout: TimeAmount?
    private(set) var hasMalformedTimeout: Bool = false
    private(set) var token: String?
    /// `hasleader`: whether the call must fail on a member without a leader.
    private(set) var requiresLeader: Bool = false
    private(set) var authorization: String?
    private(set) var clientAPIVersion: String?
    /// Whether a web page sent the request.
    private(set) var isFromWebPage = false
    /// The size of these texts and of the path.
    private(set) var keptBytes: Int

    init(_ head: StreamHead) {
        keptBytes = head.path.utf8.count
        _ = head.block.allSatisfy { name, value in
            switch name {
            case "grpc-encoding": encoding = keep(value)
            case "grpc-timeout":
                timeout = Self.duration(ofTimeout: value.bytes)
                hasMalformedTimeout = timeout == nil
            case "token" where token == nil: token = keep(value)
            case "hasleader": requiresLeader = "true" ~= value
            case "authorization" where authorization == nil: authorization = keep(value)
            case "client-api-version" where clientAPIVersion == nil: clientAPIVersion = keep(value)
            case "origin": isFromWebPage = true
            case "sec-fetch-site": isFromWebPage = isFromWebPage || !("none" ~= value)
            default: break
            }
            return true
        }
    }

    private mutating func keep(_ value: HeaderBlock.Text) -> String {
        let text = value.string
        keptBytes += text.utf8.count
        return text
    }

    /// Parses `grpc-timeout`: up to eight digits and a unit, such as `500m`. Nil if it is malformed.
    static func duration(ofTimeout text: some BidirectionalCollection<UInt8>) -> TimeAmount? {
        let digits = text.dropLast()
        guard (1...8).contains(digits.count), digits.allSatisfy({ UInt8(ascii: "0")...UInt8(ascii: "9") ~= $0 }) else {
            return nil
        }
        let number = digits.reduce(Int64(0)) { $0 * 10 + Int64($1 - UInt8(ascii: "0")) }
        let unit: TimeAmount
        switch text.last {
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
