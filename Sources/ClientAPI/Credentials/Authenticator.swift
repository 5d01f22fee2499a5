import Access
import HTTPTransport
import ReplicaHost

/// From the `Authorization` of a request, or the client's certificate, to a user (v2-keys.md §16). Confined to the replica's loop.
final class Authenticator {
    enum Verdict {
        /// No user was named.
        case guest
        case user(AccessName)
        /// Not a known user with the right password, or not Basic at all.
        case refused
        /// Too many passwords wait to be looked at.
        case busy
    }

    /// What a connection has sent last, and what that is worth as long as no user changes. Most clients send the same again and again: they cost a
    /// comparison, and no hash. The connection has the field in its buffer in any case.
    private final class Remembered {
        let field: [UInt8]
        let version: UInt64
        let verdict: Verdict

        init(_ field: [UInt8], _ version: UInt64, _ verdict: Verdict) {
            self.field = field
            self.version = version
            self.verdict = verdict
        }
    }

    private let replica: any ReplicaDoor
    let passwords: PasswordBook

    /// Of a field that a connection remembers.
    private static let rememberedBytesMax = 512

    init(replica: any ReplicaDoor, desk: PasswordDesk) {
        self.replica = replica
        passwords = PasswordBook(desk) { [replica] in replica.access.user($0)?.password }
    }

    /// When the connection has asked the same before.
    func remembered(_ request: HTTPRequest, on exchange: HTTPExchange) -> Verdict? {
        guard let memory = exchange.memory as? Remembered, memory.version == replica.accessVersion,
            request.has(.authorization, memory.field)
        else { return nil }
        return memory.verdict
    }

    /// `then` is called once: before this returns, when the answer is known already.
    func authenticate(_ request: HTTPRequest, on exchange: HTTPExchange, then answer: @escaping (Verdict) -> Void) {
        guard let field = request.bytes(of: .authorization), !field.isEmpty else { return answer(shown(request)) }
        if let verdict = remembered(request, on: exchange) { return answer(verdict) }
        let then = { [replica] (verdict: Verdict) in
            switch verdict {
            case .user, .refused:
                if field.count <= Authenticator.rememberedBytesMax { exchange.memory = Remembered(field, replica.accessVersion, verdict) }
            case .guest, .busy: break
            }
            answer(verdict)
        }
        guard let credentials = BasicCredentials(field) else { return then(.refused) }
        passwords.check(credentials.password, of: credentials.user, from: request.remoteAddress) { verdict in
            switch verdict {
            case .right: then(.user(credentials.user))
            case .wrong: then(.refused)
            case .busy: then(.busy)
            }
        }
    }

    /// The user whom the client's certificate names; it counts when no password is sent, and one that names nobody is no credential at all.
    private func shown(_ request: HTTPRequest) -> Verdict {
        // For v2 keys only, a proxy's certificate counts for its clients, as in etcd.
        let name = request.connectionCommonName
        return !name.isEmpty && replica.access.user(name) != nil ? .user(name) : .guest
    }

    /// Hashes a password that is to be kept. `then` is told nil when too many wait.
    func hash(_ password: [UInt8], from address: [UInt8], then: @escaping ([UInt8]?) -> Void) {
        passwords.hash(password, from: address, then: then)
    }
}
