import GoCompat
import HTTPTransport

/// Parses the path of a request target as etcd does: it is percent-decoded once, and redirected unless it is clean.
enum RequestPath {
    enum Outcome {
        /// The decoded path, which starts with a slash. `query` is the query's range in the target, nil without a
        /// question mark.
        case clean([UInt8], query: Range<Int>?)
        /// The escaped redirect location, with the original query.
        case redirect(location: [UInt8])
        case malformed
    }

    private static let slash = UInt8(ascii: "/")

    static func parse(_ target: Span<UInt8>) -> Outcome {
        guard let start = startOfPath(target) else { return .malformed }
        let (path, query) = split(target, from: start)
        guard let decoded = decode(target.extracting(path)) else { return .malformed }
        if decoded.isClean, !decoded.bytes.isEmpty { return .clean(decoded.bytes, query: query) }
        var location = Array(GoText.pathEscaped(GoText.cleaned(path: decoded.bytes)).utf8)
        if let query, !query.isEmpty {
            location.append(UInt8(ascii: "?"))
            location.append(contentsOf: target.extracting(query).array)
        }
        return .redirect(location: location)
    }

    /// Splits at the first question mark.
    private static func split(_ target: Span<UInt8>, from start: Int) -> (path: Range<Int>, query: Range<Int>?) {
        guard let mark = target.firstIndex(UInt8(ascii: "?"), from: start) else { return (start..<target.count, nil) }
        return (start..<mark, (mark + 1)..<target.count)
    }

    /// Decodes percent escapes and reports whether the result is clean: it is empty or starts with a slash, and has no
    /// empty, `.` or `..` segments except for a trailing slash.
    ///
    /// - Returns: Nil for an invalid escape.
    static func decode(_ text: Span<UInt8>) -> (bytes: [UInt8], isClean: Bool)? {
        let percent = UInt8(ascii: "%")
        guard var escape = text.firstIndex(percent, from: 0) else {
            let bytes = text.array
            return (bytes, isClean(bytes.span))
        }
        var bytes = text.extracting(..<escape).array
        while escape < text.count {
            guard escape + 2 < text.count, let high = Hex.value(text[escape + 1]), let low = Hex.value(text[escape + 2])
            else { return nil }
            bytes.append(high << 4 | low)
            let next = text.firstIndex(percent, from: escape + 3) ?? text.count
            text.extracting((escape + 3)..<next).withUnsafeBufferPointer { bytes.append(contentsOf: $0) }
            escape = next
        }
        return (bytes, isClean(bytes.span))
    }

    private static func isClean(_ path: Span<UInt8>) -> Bool {
        if path.isEmpty { return true }
        if path[0] != slash { return false }
        var start = 1
        while true {
            let end = path.firstIndex(slash, from: start)
            let length = (end ?? path.count) - start
            let isDots = length <= 2 && (start..<(start + length)).allSatisfy { path[$0] == UInt8(ascii: ".") }
            if isDots, length > 0 || end != nil { return false }
            guard let end else { return true }
            start = end + 1
        }
    }

    /// Returns the start of the path in an origin-form or absolute-form target (RFC 9112 §3.2); nil for other forms.
    private static func startOfPath(_ target: Span<UInt8>) -> Int? {
        if target.count > 0, target[0] == slash { return 0 }
        var index = 0
        while index < target.count, target[index] != UInt8(ascii: ":"), target[index] != slash { index += 1 }
        guard index > 0, index + 2 < target.count, target[index] == UInt8(ascii: ":"), target[index + 1] == slash,
            target[index + 2] == slash
        else { return nil }
        index += 3
        while index < target.count, target[index] != slash, target[index] != UInt8(ascii: "?") { index += 1 }
        return index
    }
}
