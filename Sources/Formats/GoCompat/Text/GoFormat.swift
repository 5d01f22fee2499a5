/// Formats values as Go's `fmt`, `strconv` and `time` packages do.
package enum GoFormat {
    /// Go's `%q`: a double-quoted string with unprintable characters escaped. The bytes need not be valid UTF-8.
    package static func quoted(_ bytes: [UInt8]) -> String {
        var result: [UInt8] = [UInt8(ascii: "\"")]
        result.reserveCapacity(bytes.count + 2)
        Escaping.append(
            bytes[...], to: &result, invalid: { escapedBytes[Int($0)] }, escape: escaped)
        result.append(UInt8(ascii: "\""))
        return String(decoding: result, as: UTF8.self)
    }

    private static let escapedBytes: [String] = (0...UInt8.max).map {
        String(decoding: Hex.escaped([$0]), as: UTF8.self)
    }

    package static func quoted(_ text: some StringProtocol) -> String { quoted(Array(text.utf8)) }

    /// Go's `%q` for a list: `["a" "b"]`.
    package static func quoted(list: [String]) -> String { "[" + list.map { quoted($0) }.joined(separator: " ") + "]" }

    private static func escaped(_ scalar: Unicode.Scalar) -> String? {
        switch scalar {
        case "\"": return "\\\""
        case "\\": return "\\\\"
        case "\u{7}": return "\\a"
        case "\u{8}": return "\\b"
        case "\u{c}": return "\\f"
        case "\n": return "\\n"
        case "\r": return "\\r"
        case "\t": return "\\t"
        case "\u{b}": return "\\v"
        case "\u{0}"..<" ", "\u{7f}": return escapedBytes[Int(scalar.value)]
        default: break
        }
        if isPrintable(scalar) { return nil }
        return scalar.value > 0xffff
            ? "\\U" + hex(UInt64(scalar.value), width: 8) : "\\u" + hex(UInt64(scalar.value), width: 4)
    }

    private static func isPrintable(_ scalar: Unicode.Scalar) -> Bool {
        switch scalar.properties.generalCategory {
        case .control, .format, .surrogate, .privateUse, .unassigned, .lineSeparator, .paragraphSeparator: false
        case .spaceSeparator: scalar == " "
        default: true
        }
    }

    /// Go's `%x`, zero-padded to `width`.
    package static func hex(_ value: UInt64, width: Int = 0) -> String {
        let digits = String(value, radix: 16)
        return String(repeating: "0", count: max(width - digits.utf8.count, 0)) + digits
    }

    /// Formats like Go's `time.Duration`: `0s`, `1.5ms`, `2m3s`, `4h49m25.913009175s`.
    package static func duration(_ duration: Duration) -> String {
        let nanoseconds = Int64(clamping: duration.attoseconds / 1_000_000_000)
        let sign = nanoseconds < 0 ? "-" : ""
        let count = nanoseconds.magnitude
        switch count {
        case 0: return "0s"
        case ..<1_000: return "\(sign)\(count)ns"
        case ..<1_000_000: return "\(sign)\(decimal(count, unit: 1_000))µs"
        case ..<1_000_000_000: return "\(sign)\(decimal(count, unit: 1_000_000))ms"
        default:
            let (minutes, rest) = count.quotientAndRemainder(dividingBy: 60_000_000_000)
            let hoursText = minutes >= 60 ? "\(minutes / 60)h" : ""
            let minutesText = minutes > 0 ? "\(minutes % 60)m" : ""
            return "\(sign)\(hoursText)\(minutesText)\(decimal(rest, unit: 1_000_000_000))s"
        }
    }

    /// Formats a lease ID as 16 hexadecimal digits.
    package static func lease(_ id: Int64) -> String { hex(UInt64(bitPattern: id), width: 16) }

    /// Formats a size in SI units: `25 kB`, `2.1 MB`.
    package static func size(_ bytes: Int64) -> String {
        guard bytes >= 10 else { return "\(max(bytes, 0)) B" }
        var unit = 0
        var value = Double(bytes)
        let units = ["B", "kB", "MB", "GB", "TB", "PB", "EB"]
        while value >= 1000, unit < units.count - 1 {
            unit = unit + 1
            value = value / 1000
        }
        let tenths = Int((value * 10 + 0.5).rounded(.down))
        // Values of ten or more have no fraction, and ties round to even.
        return tenths < 100
            ? "\(tenths / 10).\(tenths % 10) \(units[unit])"
            : "\(Int((Double(tenths) / 10).rounded(.toNearestOrEven))) \(units[unit])"
    }

    /// Divides by a power of ten. The fraction has no trailing zeros.
    private static func decimal(_ count: UInt64, unit: UInt64) -> String {
        var fraction = String(count % unit + unit).dropFirst()
        while fraction.last == "0" { fraction.removeLast() }
        return fraction.isEmpty ? "\(count / unit)" : "\(count / unit).\(fraction)"
    }
}
