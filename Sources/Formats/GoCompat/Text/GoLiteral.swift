/// Parses values as Go's `strconv` and `time` packages do, so that flags and parameters mean the same as in etcd.
package enum GoLiteral {
    package enum Integer<Value: FixedWidthInteger & Sendable>: Equatable, Sendable {
        case value(Value)
        case outOfRange
        case malformed

        package var number: Value? { if case .value(let value) = self { value } else { nil } }

        /// The error message of Go's `flag` package; nil for a valid number.
        package var flagError: String? {
            switch self {
            case .value: nil
            case .outOfRange: "value out of range"
            case .malformed: "parse error"
            }
        }
    }

    /// Equivalent to `strconv.ParseBool`.
    package static func bool(_ text: String) -> Bool? {
        switch text {
        case "1", "t", "T", "true", "TRUE", "True": true
        case "0", "f", "F", "false", "FALSE", "False": false
        default: nil
        }
    }

    /// Equivalent to `strconv.ParseInt` for a signed type, and to `strconv.ParseUint`, which accepts no sign, for an
    /// unsigned one.
    ///
    /// - Parameter radix: At most 16. With 0, a 0x, 0o, 0b or 0 prefix selects the base, and `_` may separate digits.
    package static func integer<Value>(_ text: String, as type: Value.Type, radix: Int = 0) -> Integer<Value> {
        var digits = Array(text.utf8)[...]
        let isNegative = digits.first == UInt8(ascii: "-")
        if Value.isSigned, isNegative || digits.first == UInt8(ascii: "+") { digits.removeFirst() }
        var radix = radix
        if radix == 0 {
            let parts = digits.split(separator: UInt8(ascii: "_"), omittingEmptySubsequences: false)
            guard !parts.contains(where: \.isEmpty) else { return .malformed }
            radix = removeBasePrefix(&digits)
            digits.removeAll { $0 == UInt8(ascii: "_") }
        }
        guard !digits.isEmpty, digits.allSatisfy({ Int(Hex.value($0) ?? .max) < radix }) else { return .malformed }
        guard let value = Value((isNegative ? "-" : "") + String(decoding: digits, as: UTF8.self), radix: radix) else {
            return .outOfRange
        }
        return .value(value)
    }

    /// Returns the base. The zero that starts an octal number is also a digit, so it stays.
    private static func removeBasePrefix(_ digits: inout ArraySlice<UInt8>) -> Int {
        guard digits.first == UInt8(ascii: "0"), let letter = digits.dropFirst().first else { return 10 }
        let radix: Int
        switch letter | 0x20 {
        case UInt8(ascii: "x"): radix = 16
        case UInt8(ascii: "o"): radix = 8
        case UInt8(ascii: "b"): radix = 2
        default: return 8
        }
        digits.removeFirst(2)
        return radix
    }

    /// Equivalent to `time.ParseDuration` (`1h15m`, `1.5s`, `-2ms`, `0`).
    ///
    /// - Parameter allowsDays: Also accepts the unit `d`, which Go does not have.
    /// - Returns: Nanoseconds; nil if the text is invalid or the result overflows.
    package static func duration(_ text: String, allowsDays: Bool = false) -> Int64? {
        var rest = Array(text.utf8)[...]
        let isNegative = rest.first == UInt8(ascii: "-")
        if isNegative || rest.first == UInt8(ascii: "+") { rest.removeFirst() }
        if rest.elementsEqual("0".utf8) { return 0 }
        var total: Int128 = 0
        repeat {
            let whole = rest.removePrefix(while: \.isDigit)
            let fraction = rest.removePrefix(".") ? rest.removePrefix(while: \.isDigit) : []
            let name = String(decoding: rest.removePrefix { !$0.isDigit && $0 != UInt8(ascii: ".") }, as: UTF8.self)
            guard !whole.isEmpty || !fraction.isEmpty, let unit = nanosecondsPerUnit[name], allowsDays || name != "d",
                let count = UInt64("0" + String(decoding: whole, as: UTF8.self))
            else { return nil }
            // From the last digit to the first, so that a fraction of any length is exact and cannot overflow.
            var part: Int128 = 0
            for digit in fraction.reversed() { part = (part + Int128(digit - UInt8(ascii: "0")) * unit) / 10 }
            total += Int128(count) * unit + part
            guard total <= Int128(Int64.min.magnitude) else { return nil }
        } while !rest.isEmpty
        return Int64(exactly: isNegative ? -total : total)
    }

    private static let nanosecondsPerUnit: [String: Int128] = [
        "ns": 1, "us": 1_000, "µs": 1_000, "μs": 1_000, "ms": 1_000_000, "s": 1_000_000_000, "m": 60_000_000_000,
        "h": 3_600_000_000_000, "d": 86_400_000_000_000,
    ]

    /// Decodes a double-quoted Go string literal, including its quotes. Returns nil for an invalid escape.
    package static func unquoted(_ text: ArraySlice<UInt8>) -> [UInt8]? {
        guard text.count >= 2, text.first == UInt8(ascii: "\""), text.last == UInt8(ascii: "\"") else { return nil }
        var result: [UInt8] = []
        var rest = text.dropFirst().dropLast()
        while let byte = rest.popFirst() {
            guard byte == UInt8(ascii: "\\") else {
                result.append(byte)
                continue
            }
            guard let letter = rest.popFirst() else { return nil }
            func number(_ digits: ArraySlice<UInt8>, _ radix: Int, _ count: Int) -> UInt32? {
                digits.count == count ? UInt32(String(decoding: digits, as: UTF8.self), radix: radix) : nil
            }
            switch letter {
            case UInt8(ascii: "a"): result.append(7)
            case UInt8(ascii: "b"): result.append(8)
            case UInt8(ascii: "f"): result.append(12)
            case UInt8(ascii: "n"): result.append(10)
            case UInt8(ascii: "r"): result.append(13)
            case UInt8(ascii: "t"): result.append(9)
            case UInt8(ascii: "v"): result.append(11)
            case UInt8(ascii: "\\"), UInt8(ascii: "\""): result.append(letter)
            case UInt8(ascii: "x"):
                guard let value = number(rest.prefix(2), 16, 2) else { return nil }
                result.append(UInt8(value))
                rest = rest.dropFirst(2)
            case UInt8(ascii: "0")...UInt8(ascii: "7"):
                guard let value = number([letter] + rest.prefix(2), 8, 3), value < 256 else { return nil }
                result.append(UInt8(value))
                rest = rest.dropFirst(2)
            case UInt8(ascii: "u"), UInt8(ascii: "U"):
                let count = letter == UInt8(ascii: "u") ? 4 : 8
                guard let value = number(rest.prefix(count), 16, count), let scalar = Unicode.Scalar(value) else {
                    return nil
                }
                result += String(scalar).utf8
                rest = rest.dropFirst(count)
            default: return nil
            }
        }
        return result
    }
}
