import Codec
import GoCompat
import Members

/// A URL to listen on or to advertise: only scheme, host and port, or the path of a Unix socket.
///
/// Two values are equal if their canonical forms are, however they were written.
package struct EndpointURL: Sendable {
    package typealias Scheme = MemberURL.Scheme

    package let scheme: Scheme
    /// A name or an address, IPv6 without brackets. Empty for `http://:2379` and for socket paths.
    package let host: String
    /// 0 lets the system choose a free port. Also 0 for socket paths.
    package let port: UInt16
    /// As given, with the scheme in lower case. Member IDs are computed from it.
    package let text: String

    /// The file of a Unix socket. `unix://name:1` is `name:1` in the working directory, as in etcd; `unix:///run/x` is
    /// `/run/x`, which etcd cannot express.
    package var socketPath: String? {
        scheme.isSocketFile ? hostAndPort : nil
    }

    /// `host:port` as it appears in log lines and messages.
    package var hostAndPort: String { String(text.dropFirst(scheme.rawValue.count + 3)) }

    /// Whether a listener can bind to it without a DNS lookup.
    package var isBindable: Bool { scheme.isSocketFile || host == "localhost" || HostAndPort.isAddress(host) }
}

extension EndpointURL: Hashable {
    /// The canonical form, computed without a DNS lookup.
    package var canonical: String { CanonicalHost.canonical(url: text) }

    package static func == (left: EndpointURL, right: EndpointURL) -> Bool { left.canonical == right.canonical }

    package func hash(into hasher: inout Hasher) { hasher.combine(canonical) }
}

/// An invalid `EndpointURL`; `text` is etcd's message.
package struct EndpointURLError: Error, Equatable, CustomStringConvertible {
    package let text: String
    package var description: String { text }
}

extension EndpointURL {
    /// Parses comma-separated URLs into a sorted list without duplicates. Whitespace around items is ignored; an empty
    /// string gives an empty list.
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
        do throws(MemberURL.Invalid) {
            self = try Self.endpoint(MemberURL(parsing: text), needsPort: needsPort)
        } catch {
            throw EndpointURLError(text: error.text)
        }
    }

    /// Returns etcd's error message if a URL names no host to connect to.
    package static func problem(advertising urls: [EndpointURL], flag: String) -> String? {
        guard let url = urls.first(where: { $0.host.isEmpty && !$0.scheme.isSocketFile }) else { return nil }
        let all = urls.map(\.text).joined(separator: ",")
        return "--\(flag) \(GoFormat.quoted(all)) must be \"host:port\" (unexpected empty host (\(url.text)))"
    }

    /// Returns etcd's error message, or nil if the URL is valid.
    package static func validationError(_ text: String) -> String? {
        do { _ = try EndpointURL(parsing: text) } catch { return error.text }
        return nil
    }

    private static func endpoint(_ url: MemberURL, needsPort: Bool) throws(MemberURL.Invalid) -> EndpointURL {
        let scheme = url.scheme
        if scheme.isSocketFile, url.authority.isEmpty, url.tail.hasPrefix("/"), url.tail.count > 1 {
            return EndpointURL(scheme: scheme, host: "", port: 0, text: "\(scheme.rawValue)://\(url.tail)")
        }
        guard let parsed = HostAndPort(url.authority) else {
            throw url.syntaxError("invalid character or port in host name")
        }
        let defaultPort = needsPort ? nil : scheme.isEncrypted ? "443" : "80"
        guard let portText = parsed.portText ?? defaultPort, !portText.isEmpty else { throw url.formError }
        // The digits of a socket are part of its file name.
        let isFileName = scheme.isSocketFile && portText.allSatisfy { $0.isASCII && $0.isNumber }
        guard let port = HostAndPort.port(portText) ?? (isFileName ? 0 : nil) else { throw url.portError(portText) }
        guard url.tail.isEmpty else { throw url.pathError }
        return EndpointURL(scheme: scheme, host: parsed.host, port: port, text: "\(scheme.rawValue)://\(url.authority)")
    }
}
