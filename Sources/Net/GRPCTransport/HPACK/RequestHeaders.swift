/// The request header fields that the gRPC server uses.
struct RequestHeaders {
    private(set) var path = ""
    /// `grpc-encoding`: the algorithm of messages that are flagged as compressed.
    private(set) var encoding = ""
    private(set) var token: String?
    private(set) var hasLeader: String?
    private(set) var authorization: String?
    private(set) var clientAPIVersion: String?
    /// `grpc-timeout` in nanoseconds; nil if absent, negative if malformed.
    private(set) var timeout: Int64?
    private(set) var isPost = false
    private(set) var isGRPC = false
    /// Whether a web page sent the request.
    private(set) var hasOrigin = false
    /// The size of the header list, as defined in RFC 7541 §4.1.
    private(set) var bytes = 0
    /// Whether a field violates RFC 9113 §8.
    private var hasInvalidField = false
    /// One bit per pseudo-header seen, by raw value of `HeaderField.Name`: method, scheme, authority, path.
    private var pseudoFields: UInt8 = 0
    private var hasRegularFields = false

    /// The size of the fields that a call keeps.
    private(set) var keptBytes = 0

    var isMalformed: Bool { hasInvalidField || pseudoFields & 0b1011 != 0b1011 || path.isEmpty }

    mutating func add(_ field: HeaderField) {
        bytes += field.size
        let text = field.plain.value
        // Text beyond ASCII may grow when it is decoded.
        if field.name != .other { keptBytes += max(field.size, text.utf8.count) }
        switch (field.name, field.value) {
        case (.other, _): break
        case (.method, .isExpected(let isExpected)): isPost = isExpected
        case (.path, _): path = text
        case (.contentType, .isExpected(let isExpected)): isGRPC = isExpected
        case (.encoding, _): encoding = text
        case (.timeout, .time(let time)): timeout = time
        case (.token, _): token = token ?? text
        case (.hasLeader, _): hasLeader = text
        case (.authorization, _): authorization = authorization ?? text
        case (.clientAPIVersion, _): clientAPIVersion = clientAPIVersion ?? text
        case (.origin, _): hasOrigin = true
        case (.te, .isExpected(true)), (.scheme, _), (.authority, _): break
        default: hasInvalidField = true
        }
        guard field.name.rawValue <= HeaderField.Name.path.rawValue else {
            hasRegularFields = true
            return
        }
        let bit: UInt8 = 1 << field.name.rawValue
        if hasRegularFields || pseudoFields & bit != 0 { hasInvalidField = true }
        pseudoFields |= bit
    }
}
