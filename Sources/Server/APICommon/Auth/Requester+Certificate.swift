import Auth

extension Requester {
    /// The limit of RFC 5280.
    private static let maxCommonNameBytes = 64

    /// Identifies a client without a user by its certificate: `127.0.0.1:4711,CN=alice`.
    ///
    /// The name is part of the address, and an `@` in it is escaped, so that it is never authorized as a user.
    package init(user: [UInt8]?, address: [UInt8], commonName: [UInt8]) {
        self.init(user: user, address: address)
        guard user == nil, !commonName.isEmpty else { return }
        let at = UInt8(ascii: "@")
        self.address = address.contains(at) ? Array("CN=".utf8) : address + ",CN=".utf8
        for byte in commonName.prefix(Self.maxCommonNameBytes) {
            if (0x21..<0x7f).contains(byte), byte != at, byte != UInt8(ascii: "%") {
                self.address.append(byte)
            } else {
                self.address += ((byte < 16 ? "%0" : "%") + String(byte, radix: 16, uppercase: true)).utf8
            }
        }
    }
}
