import Auth
import Background
import NIOCore

/// The hosts that have sent an unchecked password for a user in the last second.
///
/// A cached password is accepted at once, and any other waits to be hashed. A client could therefore send thousands,
/// and see which one is answered. So after one unchecked password, all others from that host for that user wait for
/// their turn too.
struct RecentGuesses<Password: Equatable> {
    private struct Guess {
        /// Nil if there were several.
        let password: Password?
        let expiry: NIODeadline
    }

    private typealias Hosts = [ArraySlice<UInt8>: Guess]
    private var users: [AuthName: Hosts] = [:]

    /// A client may have any number of addresses. While this many hosts guess a user's password, all count as guessing.
    static var maxHosts: Int { 16 }

    /// - Parameter user: Must exist, which bounds the memory.
    mutating func add(_ password: Password, of user: AuthName, from address: [UInt8], at now: NIODeadline) {
        if users[user] == nil { users = users.filter { $0.value.values.contains { $0.expiry > now } } }
        var hosts = hosts(of: user, at: now)
        let host = ClientQueue<Never>.host(of: address)
        guard hosts[host] != nil || hosts.count < Self.maxHosts else { return }
        let isOnly = hosts[host].map { $0.password == password } ?? true
        hosts[host] = Guess(password: isOnly ? password : nil, expiry: now + .seconds(1))
        users[user] = hosts
    }

    /// Whether the client's host may have tried another password for this user.
    func hasOther(than password: Password, of user: AuthName, from address: [UInt8], at now: NIODeadline) -> Bool {
        let hosts = hosts(of: user, at: now)
        guard let guess = hosts[ClientQueue<Never>.host(of: address)] else { return hosts.count == Self.maxHosts }
        return guess.password != password
    }

    private func hosts(of user: AuthName, at now: NIODeadline) -> Hosts {
        users[user]?.filter { $0.value.expiry > now } ?? [:]
    }
}
