import Auth
import HTTPTransport
import ReplicaRuntime

/// Maps a request's `Authorization` header or client certificate to a v2 user. Confined to the event loop.
package final class Authenticator {
    package enum Verdict {
        /// The request has no credentials.
        case guest
        case user(AuthName)
        /// An unknown user, a wrong password, or a scheme other than Basic.
        case rejected
    }

    /// A connection's last `Authorization` value and its verdict, valid until users or roles change. Most clients
    /// repeat the same value, which then costs a comparison instead of a hash. The connection's buffer holds the header
    /// anyway.
    private final class CachedVerdict {
        let field: [UInt8]
        let version: UInt64
        let verdict: Verdict

        init(_ field: [UInt8], _ version: UInt64, _ verdict: Verdict) {
            self.field = field
            self.version = version
            self.verdict = verdict
        }
    }

    private let replica: any ReplicaBackend
    package let passwords: CredentialCache

    /// The longest header value that is cached per connection.
    private static let maxCachedFieldBytes = 512

    init(replica: any ReplicaBackend, hasher: PasswordHasher) {
        self.replica = replica
        passwords = CredentialCache(hasher) { [replica] in replica.authStores.v2.user($0)?.password }
    }

    /// Returns the cached verdict if this connection has sent the same header before.
    package func cachedVerdict(_ request: HTTPRequest, on exchange: HTTPExchange) -> Verdict? {
        guard let cached = exchange.responderState as? CachedVerdict, cached.version == replica.authVersion,
            request.has(.authorization, cached.field)
        else { return nil }
        return cached.verdict
    }

    /// Calls `then` once, before returning if the verdict is already known; never if the caller cancels first.
    package func authenticate(
        _ request: HTTPRequest, of caller: Caller, on exchange: HTTPExchange,
        then completion: @escaping (Verdict) -> Void
    ) {
        guard let field = request.bytes(of: .authorization), !field.isEmpty else {
            return completion(verdictFromCertificate(request))
        }
        if let verdict = cachedVerdict(request, on: exchange) { return completion(verdict) }
        let finish = { [replica] (verdict: Verdict) in
            if field.count <= Authenticator.maxCachedFieldBytes {
                exchange.responderState = CachedVerdict(field, replica.authVersion, verdict)
            }
            completion(verdict)
        }
        guard let credentials = BasicCredentials(field) else { return finish(.rejected) }
        passwords.check(credentials.password, of: credentials.user, for: caller) { verdict in
            finish(verdict == .valid ? .user(credentials.user) : .rejected)
        }
    }

    /// Returns the user named by the client certificate, which applies when no password is sent. An unknown name counts
    /// as no credentials.
    private func verdictFromCertificate(_ request: HTTPRequest) -> Verdict {
        // For v2 keys only, a proxy's certificate counts for its clients, as in etcd.
        let name = request.connectionCommonName
        return !name.isEmpty && replica.authStores.v2.user(name) != nil ? .user(name) : .guest
    }
}
