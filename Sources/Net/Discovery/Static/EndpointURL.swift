import Codec
import Glibc

/// A URL to listen on or to advertise: only scheme, host and port, or the path of a Unix socket.
///
/// Two values are equal if their canonical forms are, however they were written.
package struct EndpointURL: Sendable {
    package enum Scheme: String, Sendable {
        case http, https, unix, unixs

        package var isEncrypted: Bool { self == .https || self == .unixs }
        package var isSocketFile: Bool { self == .unix || self == .unixs }
    }

    package let scheme: Scheme
    /// A name or an address, IPv6 without brackets. Empty for `http://:2379` and for socket paths.
    package let host: String
    /// 0 lets the system choose a free port. Also 0 for socket paths.
    package let port: UInt16
    /// As given, with the scheme in lower case. Member IDs are computed from it.
    package let text: String

    /// The file of a Unix socket. `unix://name:1` is `name:1` in the working directory, as in etcd; `unix:///run/x` is `/run/x`,
    /// which etcd cannot express.
    package var socketPath: String? {
        scheme.isSocketFile ? String(text.dropFirst(scheme.rawValue.count + 3)) : nil
    }

    /// `host:port` as it appears in log lines and messages.
    package var hostAndPort: String { String(text.dropFirst(scheme.rawValue.count + 3)) }

    /// Whether a listener can bind to it without a DNS lookup.
    package var isBindable: Bool { scheme.isSocketFile || host == "localhost" || Self.isAddress(host) }

    package static func isAddress(_ host: String) -> Bool {
        var scratch = in6_addr()
        return inet_pton(AF_INET, host, &scratch) == 1 || inet_pton(AF_INET6, host, &scratch) == 1
    }
}

extension EndpointURL: Hashable {
    /// The canonical form, computed without a DNS lookup.
    package var canonical: String { CanonicalHost.canonical(url: text) }

    package static func == (left: EndpointURL, right: EndpointURL) -> Bool { left.canonical == right.canonical }

    package func hash(into hasher: inout Hasher) { hasher.combine(canonical) }
}

/// An invalid `EndpointURL`; `text` is etcd's message.
package struct EndpointURLError: Error, Equatable {
    package let text: String
}

extension EndpointURL {
    /// Parses comma-separated URLs into a sorted list without duplicates. Whitespace around items is ignored; an empty string
    /// gives an empty list.
    ///
    /// - Parameter needsPort: If false, a missing port defaults to that of the scheme.
    package static func list(_ text: String, needsPort: Bool = true) throws(EndpointURLError) -> [EndpointURL] {
        guard !text.isEmpty else { return [] }
        var urls: [EndpointURL] = []
        for item in text.split(separator: ",", omittingEmptySubsequences: false) {
            let url = try EndpointURL(parsing: item, needsPort: needsPort)
            if !urls.contains(url) { urls.append(url) }
        }
        return urls.sorted { $0.text < $1.text }
    }

    package init(parsing source: some StringProtocol, needsPort: Bool = true) throws(EndpointURLError) {
        let text = Blanks.trimmed(source)
        if text.utf8.contains(where: { $0 < 0x20 || $0 == 0x7f }) {
            throw EndpointURLError(text: "parse \(Quoted.go(text)): net/url: invalid control character in URL")
        }
        let (schemeText, rest) = try Self.splitScheme(text)
        guard let scheme = Scheme(rawValue: schemeText) else {
            throw EndpointURLError(text: "URL scheme must be http, https, unix, or unixs: \(text)")
        }
        let formError = EndpointURLError(text: "URL address does not have the form \"host:port\": \(text)")
        guard rest.hasPrefix("//") else { throw formError }
        let afterSlashes = rest.dropFirst(2)
        if scheme.isSocketFile, afterSlashes.hasPrefix("/"), afterSlashes.count > 1 {
            (self.scheme, host, port, self.text) = (scheme, "", 0, "\(scheme.rawValue)://\(afterSlashes)")
            return
        }
        let authority = afterSlashes.prefix { $0 != "/" && $0 != "?" && $0 != "#" }
        let tail = afterSlashes.dropFirst(authority.count)
        guard let parsed = HostAndPort(authority) else {
            throw EndpointURLError(text: "parse \(Quoted.go(text)): invalid character or port in host name")
        }
        let defaultPort = needsPort || parsed.portText != nil ? nil : scheme.isEncrypted ? "443" : "80"
        guard let portText = parsed.portText ?? defaultPort, !portText.isEmpty else { throw formError }
        guard let port = parsed.port ?? defaultPort.flatMap({ UInt16($0) }) else {
            throw EndpointURLError(text: "parse \(Quoted.go(text)): invalid port \(Quoted.go(":" + portText)) after host")
        }
        guard tail.isEmpty else {
            throw EndpointURLError(text: "URL must not contain a path: \(text)")
        }
        (self.scheme, host, self.port, self.text) = (scheme, parsed.host, port, "\(scheme.rawValue)://\(authority)")
    }

    /// Splits off the scheme by Go's rules: a string that starts with a digit has none.
    private static func splitScheme(_ text: String) throws(EndpointURLError) -> (String, Substring) {
        let isSchemeByte = { (character: Character) in
            character.isASCII && (character.isLetter || character.isNumber || "+-.".contains(character))
        }
        let candidate = text.prefix(while: isSchemeByte)
        let rest = text.dropFirst(candidate.count)
        if rest.hasPrefix(":"), let first = candidate.first, first.isLetter {
            return (candidate.lowercased(), rest.dropFirst())
        }
        if text.hasPrefix(":") {
            throw EndpointURLError(text: "parse \(Quoted.go(text)): missing protocol scheme")
        }
        if !text.hasPrefix("/"), text.prefix(while: { $0 != "/" }).contains(":") {
            throw EndpointURLError(text: "parse \(Quoted.go(text)): first path segment in URL cannot contain colon")
        }
        return ("", text[...])
    }
}
