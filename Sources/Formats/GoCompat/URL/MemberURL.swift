/// The URL of a member, split by the rules of Go's `net/url`, with etcd's error messages. The caller validates the host and the
/// port, because a listener accepts other values than a peer does.
package struct MemberURL: Sendable {
    package enum Scheme: String, Sendable {
        case http, https, unix, unixs

        package var isEncrypted: Bool { self == .https || self == .unixs }
        package var isSocketFile: Bool { self == .unix || self == .unixs }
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
