import Glibc

/// `host`, `host:port` or `[ipv6]:port`, with either side possibly empty.
package struct HostAndPort: Equatable {
    /// Without brackets.
    package let host: String
    /// The text after the last colon; nil if there is no colon.
    package let portText: String?

    /// Nil if the port is missing or is not a number up to 65535.
    package var port: UInt16? { portText.flatMap { Self.port($0) } }

    /// Returns nil for characters that are invalid in a host, and for unbalanced brackets.
    package init?(_ text: some StringProtocol) {
        guard let (name, suffix) = Self.split(Substring(text)), suffix.isEmpty || suffix.hasPrefix(":") else {
            return nil
        }
        let isValid =
            text.hasPrefix("[")
            ? Self.isAddress(String(name)) : name.utf8.allSatisfy(Self.isHostByte) && !suffix.dropFirst().contains(":")
        guard isValid else { return nil }
        host = String(name)
        portText = suffix.isEmpty ? nil : String(suffix.dropFirst())
    }

    /// Splits after the closing bracket, or else before the first colon, without validating either part.
    ///
    /// - Returns: The host without brackets and the text after it; nil if the closing bracket is missing.
    package static func split(_ text: Substring) -> (host: Substring, suffix: Substring)? {
        guard text.hasPrefix("[") else {
            let host = text.prefix { $0 != ":" }
            return (host, text[host.endIndex...])
        }
        guard let end = text.firstIndex(of: "]") else { return nil }
        // A URL escapes the percent sign before the zone of an IPv6 address (RFC 6874).
        return (text[..<end].dropFirst().replacing("%25", with: "%", maxReplacements: 1), text[end...].dropFirst())
    }

    /// Parses a decimal number up to 65535, without a sign.
    package static func port(_ text: some StringProtocol) -> UInt16? {
        text.utf8.allSatisfy(\.isDigit) ? UInt16(text) : nil
    }

    /// Whether the host is an IPv4 or IPv6 address. The latter may have a zone.
    package static func isAddress(_ host: String) -> Bool {
        let address = String(host.prefix { $0 != "%" })
        let zone = host.drop { $0 != "%" }
        guard zone != "%", zone.utf8.dropFirst().allSatisfy(isHostByte) else { return false }
        return bytes(ofAddress: host) != nil || bytes(ofAddress: address)?.count == 16
    }

    /// Returns the 4 or 16 bytes of an IP address without a zone.
    package static func bytes(ofAddress text: String) -> [UInt8]? {
        var bytes = [UInt8](repeating: 0, count: 16)
        if inet_pton(AF_INET, text, &bytes) == 1 { return Array(bytes.prefix(4)) }
        return inet_pton(AF_INET6, text, &bytes) == 1 ? bytes : nil
    }

    /// The host as written in a URL, with brackets around an IPv6 address.
    package static func bracketed(_ host: String) -> String { host.contains(":") ? "[\(host)]" : host }

    private static func isHostByte(_ byte: UInt8) -> Bool {
        switch byte {
        case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
            UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "."), UInt8(ascii: "-"), UInt8(ascii: "_"):
            true
        default:
            false
        }
    }
}
