/// Canonical forms of hosts and member URLs, so that `[::1]` and `[0:0:0:0:0:0:0:1]` compare equal.
///
/// Use them only for comparison. Stored URLs must keep their original form, because member IDs are computed from them.
/// Names are not resolved, not even `localhost`; a caller with a resolver may compare further.
///
/// It does not use `inet_pton`: `MembershipRules` compares URLs when an entry is applied, so every member must get the
/// same result, whatever its C library. `inet_pton` also rejects forms that a resolver accepts, such as `127.1`.
package enum CanonicalHost {
    /// Canonicalizes `scheme://host:port`. Other strings, such as socket paths, are returned unchanged.
    package static func canonical(url: String) -> String {
        let bytes = Array(url.utf8)
        guard let colon = bytes.firstIndex(of: UInt8(ascii: ":")), bytes[colon...].starts(with: "://".utf8),
            let last = bytes.lastIndex(of: UInt8(ascii: ":")), last > colon
        else { return url }
        let scheme = lowercased(bytes[..<colon])
        guard scheme == "http" || scheme == "https",
            let port = UInt16(String(decoding: bytes[(last + 1)...], as: UTF8.self))
        else {
            return url
        }
        var host = bytes[(colon + 3)..<last]
        if host.first == UInt8(ascii: "["), host.last == UInt8(ascii: "]") { host = host.dropFirst().dropLast() }
        return scheme + "://" + canonical(host: String(decoding: host, as: UTF8.self)) + ":\(port)"
    }

    /// - Parameter host: A name or an address. IPv6 addresses have no brackets.
    /// - Returns: `a.b.c.d` for IPv4, including IPv4-mapped IPv6 addresses; eight groups in brackets for IPv6;
    ///   otherwise the name in lower case without a trailing dot.
    package static func canonical(host: String) -> String {
        let bytes = Array(host.utf8)
        if let address = ipv4(bytes[...], isExact: false) { return dotted(address) }
        if let address = ipv6(bytes) {
            if address.prefix(5).allSatisfy({ $0 == 0 }), address[5] == 0xffff {
                return dotted(
                    [address[6] >> 8, address[6] & 0xff, address[7] >> 8, address[7] & 0xff].map { UInt8($0) })
            }
            return "[" + address.map { String($0, radix: 16) }.joined(separator: ":") + "]"
        }
        return lowercased(bytes.last == UInt8(ascii: ".") ? bytes.dropLast() : bytes[...])
    }

    private static func dotted(_ bytes: [UInt8]) -> String { bytes.map { String($0) }.joined(separator: ".") }

    private static func lowercased(_ bytes: ArraySlice<UInt8>) -> String {
        String(
            decoding: bytes.map { (UInt8(ascii: "A")...UInt8(ascii: "Z")).contains($0) ? $0 | 0x20 : $0 }, as: UTF8.self
        )
    }

    /// Parses the forms that inet_aton(3) accepts: one to four numbers, each decimal, octal with a leading 0, or
    /// hexadecimal with 0x. The last number fills the remaining bytes.
    ///
    /// - Parameter isExact: Requires four decimal numbers, as at the end of an IPv6 address.
    private static func ipv4(_ text: ArraySlice<UInt8>, isExact: Bool) -> [UInt8]? {
        let parts = text.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        guard isExact ? parts.count == 4 : (1...4).contains(parts.count), let last = parts.last else { return nil }
        var address: [UInt8] = []
        for part in parts.dropLast() {
            guard let value = number(part, isDecimal: isExact), let byte = UInt8(exactly: value) else { return nil }
            address.append(byte)
        }
        guard let rest = number(last, isDecimal: isExact) else { return nil }
        let remainingBytes = 4 - address.count
        guard rest >> (8 * UInt64(remainingBytes)) == 0 else { return nil }
        for offset in (0..<remainingBytes).reversed() {
            address.append(UInt8(truncatingIfNeeded: rest >> (8 * UInt64(offset))))
        }
        return address
    }

    /// Parses a number of up to 32 bits.
    private static func number(_ text: ArraySlice<UInt8>, isDecimal: Bool) -> UInt64? {
        var digits = text
        var radix = 10
        if digits.first == UInt8(ascii: "0"), digits.count > 1 {
            if isDecimal { return nil }
            digits = digits.dropFirst()
            radix = 8
            if digits.first.map({ $0 | 0x20 }) == UInt8(ascii: "x") {
                digits = digits.dropFirst()
                radix = 16
            }
        }
        return digits.count <= 16 ? value(of: digits, radix: radix).map { UInt64($0) } : nil
    }

    /// Parses an IPv6 address into eight groups (RFC 4291 §2.2).
    private static func ipv6(_ text: [UInt8]) -> [UInt16]? {
        let colon = UInt8(ascii: ":")
        guard text.contains(colon) else { return nil }
        var gap: Int?
        for offset in text.indices.dropLast() where text[offset] == colon && text[offset + 1] == colon {
            if gap != nil { return nil }
            gap = offset
        }
        guard let gap else { return groups(text[...]).flatMap { $0.count == 8 ? $0 : nil } }
        guard let head = groups(text[..<gap]), let tail = groups(text[(gap + 2)...]), head.count + tail.count < 8 else {
            return nil
        }
        return head + [UInt16](repeating: 0, count: 8 - head.count - tail.count) + tail
    }

    private static func groups(_ text: ArraySlice<UInt8>) -> [UInt16]? {
        guard !text.isEmpty else { return [] }
        var groups: [UInt16] = []
        let parts = text.split(separator: UInt8(ascii: ":"), omittingEmptySubsequences: false)
        for (position, part) in parts.enumerated() {
            if position == parts.count - 1, part.contains(UInt8(ascii: ".")) {
                guard let bytes = ipv4(part, isExact: true) else { return nil }
                groups += [UInt16(bytes[0]) << 8 | UInt16(bytes[1]), UInt16(bytes[2]) << 8 | UInt16(bytes[3])]
            } else {
                guard part.count <= 4, let value = value(of: part, radix: 16) else { return nil }
                groups.append(UInt16(value))
            }
        }
        return groups
    }

    private static func value(of digits: ArraySlice<UInt8>, radix: Int) -> UInt32? {
        let text = String(decoding: digits, as: UTF8.self)
        // `UInt32.init` also accepts a sign.
        return text.first?.isHexDigit == true ? UInt32(text, radix: radix) : nil
    }
}
