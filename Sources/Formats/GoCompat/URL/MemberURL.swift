/// The URL of a member, split by the rules of Go's `net/url`, with etcd's error messages. The caller validates the host
/// and the port, because a listener accepts other values than a peer does.
package struct MemberURL: Sendable {
    package enum Scheme: String, Sendable, CustomStringConvertible {
        case http, https, unix, unixs

        package var isEncrypted: Bool { self == .https || self == .unixs }
        package var isSocketFile: Bool { self == .unix || self == .unixs }
        package var description: String { rawValue }
    }

    package struct Invalid: Error, Equatable {
        package let text: String
    }

    package let scheme: Scheme
    /// The host and the port as written.
    package let authority: Substring
    /// The path, the query and the fragment.
    package let tail: Substring
    private let text: String

    package init(parsing text: String) throws(Invalid) {
        if text.utf8.contains(where: { $0 < 0x20 || $0 == 0x7f }) {
            throw Self.syntaxError(text, "net/url: invalid control character in URL")
        }
        let (name, rest) = try Self.splitScheme(text)
        guard let scheme = Scheme(rawValue: name) else {
            throw Invalid(text: "URL scheme must be http, https, unix, or unixs: \(text)")
        }
        guard rest.hasPrefix("//") else { throw Self.formError(text) }
        self.scheme = scheme
        self.text = text
        (authority, tail) = Self.splitAuthority(rest.dropFirst(2))
    }

    /// Splits the text after `scheme://` where the path, the query or the fragment begins.
    package static func splitAuthority(_ text: Substring) -> (authority: Substring, tail: Substring) {
        let authority = text.prefix { $0 != "/" && $0 != "?" && $0 != "#" }
        return (authority, text[authority.endIndex...])
    }

    package var formError: Invalid { Self.formError(text) }

    package var pathError: Invalid { Invalid(text: "URL must not contain a path: \(text)") }

    package func portError(_ port: some StringProtocol) -> Invalid {
        syntaxError("invalid port \(GoFormat.quoted(":" + String(port))) after host")
    }

    package func syntaxError(_ reason: String) -> Invalid { Self.syntaxError(text, reason) }

    /// A string that starts with a digit has no scheme.
    private static func splitScheme(_ text: String) throws(Invalid) -> (String, Substring) {
        let candidate = text.prefix { $0.isASCII && ($0.isLetter || $0.isNumber || "+-.".contains($0)) }
        let rest = text[candidate.endIndex...]
        if rest.hasPrefix(":"), candidate.first?.isLetter == true { return (candidate.lowercased(), rest.dropFirst()) }
        if text.hasPrefix(":") { throw syntaxError(text, "missing protocol scheme") }
        if text.prefix(while: { $0 != "/" }).contains(":") {
            throw syntaxError(text, "first path segment in URL cannot contain colon")
        }
        return ("", text[...])
    }

    private static func formError(_ text: String) -> Invalid {
        Invalid(text: "URL address does not have the form \"host:port\": \(text)")
    }

    private static func syntaxError(_ text: String, _ reason: String) -> Invalid {
        Invalid(text: "parse \(GoFormat.quoted(text)): \(reason)")
    }
}

/// The rules for the peer URLs that are received through the API.
extension MemberURL {
    /// The most URLs of one member.
    package static let maxPeerURLs = 64
    private static let maxPeerURLBytes = 1024

    /// Returns etcd's error message, or nil if the URL is valid.
    ///
    /// An accepted URL is printable ASCII, so it is safe in a line of a Raft log entry or of a log file.
    package static func validationError(ofPeerURL text: String) -> String? {
        guard text.utf8.count <= maxPeerURLBytes else { return "URL is longer than \(maxPeerURLBytes) bytes" }
        do throws(Invalid) { try MemberURL(parsing: text).validateForPeer() } catch { return error.text }
        return nil
    }

    private func validateForPeer() throws(Invalid) {
        guard authority.utf8.allSatisfy(Self.isAddressByte) else { throw syntaxError("invalid character in host name") }
        if !scheme.isSocketFile {
            guard let (host, suffix) = HostAndPort.split(authority), !host.isEmpty, suffix.hasPrefix(":") else {
                throw formError
            }
            let port = suffix.dropFirst()
            guard !port.isEmpty, !port.contains(":") else { throw formError }
            guard let number = HostAndPort.port(port), number > 0 else { throw portError(port) }
        }
        guard tail.isEmpty else { throw pathError }
    }

    private static func isAddressByte(_ byte: UInt8) -> Bool {
        (0x21..<0x7f).contains(byte) && byte != UInt8(ascii: "\"")
    }
}
