import GoCompat

/// Finds the servers of a domain through SRV records: `_etcd-server-ssl._tcp.example.com` for https and
/// `_etcd-server._tcp.example.com` for http.
package enum ServiceDiscovery {
    package struct Target: Equatable, Sendable {
        package let scheme: MemberURL.Scheme
        /// For example `etcd-server-ssl`.
        package let service: String
        package let host: String
        package let port: UInt16

        package init(scheme: MemberURL.Scheme, service: String, host: String, port: UInt16) {
            self.scheme = scheme
            self.service = service
            self.host = host
            self.port = port
        }

        package var url: String { "\(scheme)://\(host):\(port)" }
    }

    /// Splits client targets into the usable ones and etcd's messages about the ignored, insecure ones.
    package static func secure(_ targets: [Target], allowInsecure isInsecureAllowed: Bool) -> (
        targets: [Target], ignored: [String]
    ) {
        func isAccepted(_ target: Target) -> Bool { isInsecureAllowed || target.scheme == .https }
        let ignored = targets.filter { !isAccepted($0) }
        return (
            targets.filter(isAccepted),
            ignored.map { "ignoring discovered insecure endpoint \"\($0.scheme)://\($0.host).:\($0.port)\"" }
        )
    }

    /// Neither the `-ssl` service nor the plain one has records.
    package struct ServiceDiscoveryError: Error, Sendable, CustomStringConvertible {
        /// The error for each of the two services.
        package let reasons: [(service: String, reason: String)]

        package init(reasons: [(service: String, reason: String)]) { self.reasons = reasons }

        package var description: String { "dns lookup errors: " + reasons.map(\.reason).joined(separator: " and ") }
    }

    /// Looks up the targets of a service. Blocks its thread; see `DNSResolver`.
    ///
    /// - Parameters:
    ///   - service: `etcd-server` or `etcd-client`.
    ///   - suffix: The suffix of the service name; may be empty.
    /// - Returns: The https targets and then the http targets, each sorted by host and port.
    package static func targets(
        _ service: String, suffix: String, domain: String, resolver: DNSResolver = .system
    ) throws(ServiceDiscoveryError) -> [Target] {
        var targets: [Target] = []
        var reasons: [(String, String)] = []
        let end = suffix.isEmpty ? "" : "-" + suffix
        for (scheme, name) in [(MemberURL.Scheme.https, "\(service)-ssl\(end)"), (.http, service + end)] {
            do {
                let records = try resolver.srvRecords("_\(name)._tcp.\(domain)").sorted {
                    ($0.target, $0.port) < ($1.target, $1.port)
                }
                targets += records.map { Target(scheme: scheme, service: name, host: $0.target, port: $0.port) }
            } catch {
                reasons.append((name, error.description))
            }
        }
        guard !targets.isEmpty else { throw ServiceDiscoveryError(reasons: reasons) }
        return targets
    }
}
