import GoCompat

/// A server address and a request target.
///
/// Accepts `http://host[:port][/path][?query]`, with IPv6 addresses in brackets, and `unix://` followed by a socket
/// path. The path takes the rest of the string, so set the target with `with(target:)`. `https://` and `unixs://` are
/// the TLS variants.
package struct HTTPURL: Equatable, Sendable {
    package enum Address: Equatable, Sendable {
        /// A name or an address without brackets, and a port in 0...65535.
        case host(String, port: Int)
        case unixSocket(path: String)
    }

    /// The string that was parsed.
    package let text: String
    package private(set) var address: Address
    package private(set) var isEncrypted: Bool
    /// The origin server, if `address` is a proxy that must open a CONNECT tunnel to it.
    private(set) var tunnelTarget: Address?
    /// The value of the `Host` header: the authority as written.
    package let hostHeader: String
    /// Path and query as sent, percent-encoded; empty means `/`.
    package private(set) var target: String

    /// - Throws: `unsupportedScheme`, or `malformedURL` in the wording of Go's `net/url`, which etcdctl prints.
    package init(parsing text: String) throws(HTTPClientError) {
        guard text.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7f }) else {
            throw .malformedURL(text, reason: "net/url: invalid control character in URL")
        }
        guard let schemeEnd = text.firstRange(of: "://") else {
            throw .malformedURL(text, reason: "missing protocol scheme")
        }
        let schemeName = text[..<schemeEnd.lowerBound].lowercased()
        guard let scheme = MemberURL.Scheme(rawValue: schemeName) else { throw .unsupportedScheme(schemeName) }
        let rest = text[schemeEnd.upperBound...]
        self.text = text
        isEncrypted = scheme.isEncrypted
        switch scheme {
        case .http, .https:
            let (authority, tail) = MemberURL.splitAuthority(rest)
            let target = tail.prefix { $0 != "#" }
            self.address = try Self.hostAndPort(authority, in: text, defaultPort: isEncrypted ? 443 : 80)
            self.hostHeader = String(authority)
            self.target = target.hasPrefix("?") ? "/" + target : String(target)
        case .unix, .unixs:
            guard !rest.isEmpty else { throw .malformedURL(text, reason: "missing socket path") }
            self.address = .unixSocket(path: String(rest))
            self.hostHeader = "localhost"
            self.target = ""
        }
    }

    /// Returns the URL with another target, which must already be percent-encoded.
    package func with(target: String) -> HTTPURL {
        var copy = self
        copy.target = target
        return copy
    }

    /// Returns the URL with `text` appended to the target. The text must already be percent-encoded.
    package func appending(_ text: String) -> HTTPURL { with(target: target + text) }

    /// Routes the request through an HTTP proxy: in absolute form (RFC 9112 §3.2.2), or through a CONNECT tunnel if it
    /// uses TLS.
    ///
    /// - Throws: `malformedURL` if both the URL and the proxy use TLS.
    package func through(_ proxy: HTTPURL) throws(HTTPClientError) -> HTTPURL {
        if isEncrypted {
            guard !proxy.isEncrypted else {
                throw .malformedURL(proxy.text, reason: "an https URL requires an http proxy, not an https proxy")
            }
            var copy = self
            copy.tunnelTarget = address
            copy.address = proxy.address
            return copy
        }
        var copy = with(target: "\(scheme)://\(hostHeader)\(target)")
        copy.address = proxy.address
        copy.isEncrypted = proxy.isEncrypted
        return copy
    }

    package var scheme: MemberURL.Scheme {
        switch address {
        case .host: isEncrypted ? .https : .http
        case .unixSocket: isEncrypted ? .unixs : .unix
        }
    }

    /// The host for which the server's certificate must be valid; nil for a Unix domain socket.
    package var serverName: String? {
        if case .host(let host, _) = tunnelTarget ?? address { host } else { nil }
    }

    private static func hostAndPort(
        _ authority: Substring, in text: String, defaultPort: Int
    ) throws(HTTPClientError) -> Address {
        guard !authority.contains("@") else {
            throw .malformedURL(text, reason: "user information in a URL is not supported")
        }
        guard let (host, portText) = HostAndPort.split(authority) else {
            throw .malformedURL(text, reason: "missing ']' in host")
        }
        guard !host.isEmpty else { throw .malformedURL(text, reason: "no host in request URL") }
        if portText.isEmpty || portText == ":" { return .host(String(host), port: defaultPort) }
        guard portText.hasPrefix(":"), let port = HostAndPort.port(portText.dropFirst()) else {
            throw .malformedURL(text, reason: "invalid port \"\(portText)\" after host")
        }
        return .host(String(host), port: Int(port))
    }
}
