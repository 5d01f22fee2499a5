/// The client that requested a change, as stored in a log entry's `client` field: `127.0.0.1:4711`, or
/// `alice@127.0.0.1:4711` with a user. A client on a Unix socket has the address `@`.
package struct Requester: Equatable, Sendable {
    /// The authenticated user name; nil if the request had no credentials or authentication was off.
    package var user: [UInt8]?
    package var address: [UInt8]

    private static let at = UInt8(ascii: "@")

    package init(user: [UInt8]?, address: [UInt8]) {
        self.user = user
        self.address = address
    }

    /// Parses a `client` field. User names may contain `@`, so the address is what follows the last one.
    package init(_ client: [UInt8]) {
        if client.last == Requester.at {
            self.init(user: client.count > 2 ? Array(client.dropLast(2)) : nil, address: [Requester.at])
        } else if let sign = client.lastIndex(of: Requester.at) {
            self.init(user: Array(client[..<sign]), address: Array(client[(sign + 1)...]))
        } else {
            self.init(user: nil, address: client)
        }
    }

    package var client: [UInt8] {
        guard let user else { return address }
        var client: [UInt8] = []
        client.reserveCapacity(user.count + 1 + address.count)
        client += user
        client.append(Requester.at)
        client += address
        return client
    }
}
