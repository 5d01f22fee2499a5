import APICommon
import HTTPTransport

/// The decoded but not yet validated parameters of a keys request. As in etcd, the first value of each name wins, and
/// the body takes precedence over the query.
struct KeysParameters {
    enum Name: Int {
        case previousIndex, waitIndex, recursive, sorted, wait, dir, quorum, stream, previousValue, noValueOnSuccess
        case ttl, previousExists, refresh, value
    }

    /// Go's limit. Millions of pairs fit into one body and would block the event loop.
    private static let maxPairs = 10_000

    private var values = InlineArray<14, [UInt8]?>(repeating: nil)

    subscript(name: Name) -> [UInt8]? {
        get { values[name.rawValue] }
        set { values[name.rawValue] = newValue }
    }

    mutating func add(_ text: Span<UInt8>) throws(FormEncoding.SyntaxError) {
        var offset = 0
        var count = 0
        while let pair = try FormEncoding.nextPair(text, from: &offset) {
            count += 1
            if count > Self.maxPairs {
                throw FormEncoding.SyntaxError("number of URL query parameters exceeded limit")
            }
            let value = text.extracting(pair.value)
            if let name = try Self.name(text.extracting(pair.name)), self[name] == nil {
                self[name] = try FormEncoding.decode(value)
            } else {
                try FormEncoding.validate(value)
            }
        }
    }

    /// Returns nil for unknown names, which are ignored. Names are case-sensitive.
    private static func name(_ text: Span<UInt8>) throws(FormEncoding.SyntaxError) -> Name? {
        if FormEncoding.firstEscape(text) == nil { return plainName(text) }
        let decoded = try FormEncoding.decode(text)
        return plainName(decoded.span)
    }

    private static func plainName(_ name: Span<UInt8>) -> Name? {
        switch name.count {
        case 3: name.equals("ttl") ? .ttl : name.equals("dir") ? .dir : nil
        case 4: name.equals("wait") ? .wait : nil
        case 5: name.equals("value") ? .value : nil
        case 6:
            name.equals("sorted") ? .sorted : name.equals("quorum") ? .quorum : name.equals("stream") ? .stream : nil
        case 7: name.equals("refresh") ? .refresh : nil
        case 9: nineByteName(name)
        case 16: name.equals("noValueOnSuccess") ? .noValueOnSuccess : nil
        default: nil
        }
    }

    private static func nineByteName(_ name: Span<UInt8>) -> Name? {
        if name.equals("recursive") { return .recursive }
        if name.equals("prevIndex") { return .previousIndex }
        if name.equals("prevValue") { return .previousValue }
        if name.equals("prevExist") { return .previousExists }
        return name.equals("waitIndex") ? .waitIndex : nil
    }
}
