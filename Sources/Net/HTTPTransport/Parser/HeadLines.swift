import GoCompat

/// Parses the lines of a request head: the request line, and the fields that control the connection and the body framing.
///
/// Strict wherever leniency would allow request smuggling: it rejects whitespace before a colon, folded lines, conflicting
/// `Content-Length` fields, and `Content-Length` together with `Transfer-Encoding` (RFC 9112 §6.1).
struct HeadLines {
    private(set) var verb = HTTPVerb.other
    private(set) var minorVersion = 1
    private(set) var fields = HeadFields()
    private(set) var contentLength: Int?
    private(set) var isChunked = false
    private(set) var wantsClose = false
    private(set) var wantsKeepAlive = false
    private(set) var expectsContinue = false

    private let maxFields: Int
    private var fieldCount = 0

    init(maxFields: Int) { self.maxFields = maxFields }

    /// - Parameter head: Ends in an empty line.
    mutating func read(_ head: Span<UInt8>) throws(HTTPRequestError) {
        var start = 0
        var isFirst = true
        while let lineFeed = head.firstIndex(UInt8(ascii: "\n"), from: start) {
            var end = lineFeed
            if end > start, head[end - 1] == UInt8(ascii: "\r") { end -= 1 }
            if isFirst {
                try readRequestLine(head, start..<end)
                isFirst = false
            } else if end > start {
                try readField(head, start..<end)
            }
            start = lineFeed + 1
        }
        // RFC 9112 §3.2: an HTTP/1.1 request must have exactly one `Host` field.
        if minorVersion > 0, fields[.host] == nil { throw .malformed }
        if isChunked, contentLength != nil || minorVersion == 0 { throw .malformed }
    }

    private mutating func readRequestLine(_ head: Span<UInt8>, _ line: Range<Int>) throws(HTTPRequestError) {
        var index = line.lowerBound
        while index < line.upperBound, Token.contains(head[index]) { index += 1 }
        let method = line.lowerBound..<index
        guard !method.isEmpty, index < line.upperBound, head[index] == UInt8(ascii: " ") else { throw .malformed }
        verb = Self.verb(head.extracting(method))

        let targetStart = index + 1
        index = targetStart
        while index < line.upperBound, head[index] > 0x20, head[index] != 0x7f { index += 1 }
        guard index > targetStart, index < line.upperBound, head[index] == UInt8(ascii: " ") else { throw .malformed }
        fields.target = targetStart..<index
        try readVersion(head.extracting((index + 1)..<line.upperBound))
    }

    /// Any version 1.x above 1.0 is treated as 1.1 (RFC 9110 §2.5).
    private mutating func readVersion(_ text: Span<UInt8>) throws(HTTPRequestError) {
        guard text.count == 8, text.starts(with: "HTTP/"), text[6] == UInt8(ascii: "."),
            Token.isDigit(text[5]), Token.isDigit(text[7])
        else { throw .malformed }
        guard text[5] == UInt8(ascii: "1") else { throw .unsupportedVersion }
        minorVersion = text[7] == UInt8(ascii: "0") ? 0 : 1
    }

    private static func verb(_ verb: Span<UInt8>) -> HTTPVerb {
        switch verb.count {
        case 3: verb.starts(with: "GET") ? .get : verb.starts(with: "PUT") ? .put : .other
        case 4: verb.starts(with: "POST") ? .post : verb.starts(with: "HEAD") ? .head : .other
        case 6: verb.starts(with: "DELETE") ? .delete : .other
        case 7: verb.starts(with: "OPTIONS") ? .options : .other
        default: .other
        }
    }

    private mutating func readField(_ head: Span<UInt8>, _ line: Range<Int>) throws(HTTPRequestError) {
        fieldCount += 1
        if fieldCount > maxFields { throw .headTooLarge }
        var index = line.lowerBound
        while index < line.upperBound, Token.contains(head[index]) { index += 1 }
        let name = line.lowerBound..<index
        guard !name.isEmpty, index < line.upperBound, head[index] == UInt8(ascii: ":") else { throw .malformed }
        let value = head.trimmingBlanks((index + 1)..<line.upperBound)
        let end = value.upperBound
        var position = value.lowerBound
        while position < end {
            // The scan stops at the line feed at the latest.
            position = head.skip(from: position) { $0.mask(below: 0x20) | $0.mask(of: 0x7f) }
            if position < end, head[position] < 0x20 && head[position] != 9 || head[position] == 0x7f { throw .malformed }
            position += 1
        }
        try recordField(name: head.extracting(name), value: head.extracting(value), at: value)
    }

    /// Switches on the length of the name first, which discards most fields without a comparison.
    private mutating func recordField(
        name: Span<UInt8>, value: Span<UInt8>, at range: Range<Int>
    ) throws(HTTPRequestError) {
        switch name.count {
        case 4 where name.equalsIgnoringCase("host"):
            if fields[.host] != nil { throw .malformed }
            fields.record(.host, at: range)
        case 6 where name.equalsIgnoringCase("origin"):
            fields.record(.origin, at: range)
        case 6 where name.equalsIgnoringCase("expect"):
            guard value.equalsIgnoringCase("100-continue") else { throw .unsupportedExpectation }
            expectsContinue = true
        case 10 where name.equalsIgnoringCase("connection"):
            parseConnectionOptions(value)
        case 12 where name.equalsIgnoringCase("content-type"):
            fields.record(.contentType, at: range)
        case 13 where name.equalsIgnoringCase("authorization"):
            fields.record(.authorization, at: range)
        case 14 where name.equalsIgnoringCase("sec-fetch-site"):
            fields.record(.fetchSite, at: range)
        case 14 where name.equalsIgnoringCase("content-length"):
            guard let length = value.decimal.flatMap(Int.init(exactly:)), contentLength ?? length == length else {
                throw .malformed
            }
            contentLength = length
        case 17 where name.equalsIgnoringCase("transfer-encoding"):
            if isChunked { throw .malformed }
            guard value.equalsIgnoringCase("chunked") else { throw .unsupportedTransferCoding }
            isChunked = true
        case 19 where name.equalsIgnoringCase("grpc-metadata-token"),
            27 where name.equalsIgnoringCase("grpc-metadata-authorization"):
            fields.record(.token, at: range)
        case 23 where name.equalsIgnoringCase("grpc-metadata-hasleader"):
            fields.record(.hasLeader, at: range)
        case 32 where name.equalsIgnoringCase("grpc-metadata-client-api-version"):
            fields.record(.clientAPIVersion, at: range)
        default:
            break
        }
    }

    private mutating func parseConnectionOptions(_ value: Span<UInt8>) {
        var start = 0
        for index in 0...value.count where index == value.count || value[index] == UInt8(ascii: ",") {
            let option = value.trimmingBlanks(start..<index)
            if value.extracting(option).equalsIgnoringCase("close") { wantsClose = true }
            if value.extracting(option).equalsIgnoringCase("keep-alive") { wantsKeepAlive = true }
            start = index + 1
        }
    }
}
