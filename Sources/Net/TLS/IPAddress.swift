import GoCompat

/// IP addresses in the binary form that certificates use.
package enum IPAddress {
    /// Parses an address into 4 or 16 bytes; nil if it is not an IP address. An IPv4-mapped IPv6 address yields 4
    /// bytes.
    package static func bytes(_ text: String) -> [UInt8]? {
        guard let bytes = HostAndPort.bytes(ofAddress: text) else { return nil }
        return bytes.prefix(12).elementsEqual([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff])
            ? Array(bytes.suffix(4)) : bytes
    }
}
