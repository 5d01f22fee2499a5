import CResolver

/// Looks up SRV records with the C library's resolver, which follows `/etc/resolv.conf`.
///
/// A lookup blocks its thread, so it must not run on an event loop or in a task.
package struct DNSResolver: Sendable {
    /// The ports of name servers on 127.0.0.1 to use instead of the system's, for tests.
    var loopbackPorts: [UInt16] = []
    /// The timeout of a query to one of `loopbackPorts`.
    var timeoutSeconds: CInt = 5

    package static var system: DNSResolver { DNSResolver() }

    /// The maximum number of queries for one CNAME chain.
    private static let maxAliases = 8
    private static let maxResponseBytes = 65_535

    /// A failed lookup. The messages are those of Go's resolver, so that they can be searched for.
    package struct DNSLookupError: Error, Equatable, Sendable, CustomStringConvertible {
        let name: String
        let server: String
        let reason: String

        package var description: String { "lookup \(name)\(server.isEmpty ? "" : " on " + server): \(reason)" }
    }

    /// The SRV records of a name, never empty. Ordering is left to the caller.
    package func srvRecords(_ name: String) throws(DNSLookupError) -> [SRVRecord] {
        var query = name.lowercased()
        var server = ""
        func failure(_ reason: String) -> DNSLookupError { DNSLookupError(name: name, server: server, reason: reason) }
        for _ in 0..<Self.maxAliases {
            let reply = search(query)
            server = reply.server
            switch reply.result {
            case 0...: break
            case ETCLITE_DNS_NO_SUCH_HOST: throw failure("no such host")
            case ETCLITE_DNS_TIMEOUT: throw failure("i/o timeout")
            case ETCLITE_DNS_REFUSED: throw failure("read: connection refused")
            default: throw failure("server misbehaving")
            }
            guard let answer = SRVAnswer(response: reply.response) else {
                throw failure("cannot unmarshal DNS message")
            }
            let end = answer.canonicalName
            // An empty target means that the service is not available (RFC 2782).
            let records = answer.services[end, default: []].filter { !$0.target.isEmpty && $0.port != 0 }
            if !records.isEmpty { return records }
            guard end != answer.question else { throw failure("no such host") }
            // The server returned a CNAME without resolving it. The dot keeps the search domains from being appended.
            query = end + "."
        }
        throw failure("too many aliases")
    }

    private func search(_ name: String) -> (result: CInt, response: [UInt8], server: String) {
        var response = [UInt8](repeating: 0, count: Self.maxResponseBytes)
        let serverCapacity = 64
        var server = [CChar](repeating: 0, count: serverCapacity)
        let result = etclite_dns_search(
            name, loopbackPorts, CInt(loopbackPorts.count), timeoutSeconds, &response, CInt(Self.maxResponseBytes),
            &server,
            CInt(serverCapacity))
        let address = String(decoding: server.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
        return (result, Array(response.prefix(Int(max(result, 0)))), address)
    }
}
