import GoCompat

/// Validates peer URLs received through the API, with etcd's error messages.
///
/// An accepted URL is printable ASCII, so it is safe in a line of a Raft log entry or of a log file.
package enum PeerURL {
    /// The most URLs of one member.
    package static let maxCount = 64
    private static let maxBytes = 1024

    /// Returns nil if the URL is valid.
    package static func validationError(_ url: String) -> String? {
        guard url.utf8.count <= maxBytes else { return "URL is longer than \(maxBytes) bytes" }
        do throws(MemberURL.Invalid) { try validate(MemberURL(parsing: url)) } catch { return error.text }
        return nil
    }

    private static func validate(_ url: MemberURL) throws(MemberURL.Invalid) {
        guard url.authority.utf8.allSatisfy(isAddressByte) else { throw url.syntaxError("invalid character in host name") }
        if !url.scheme.isSocketFile {
            guard let (host, suffix) = HostAndPort.split(url.authority), !host.isEmpty, suffix.hasPrefix(":") else {
                throw url.formError
            }
            let port = suffix.dropFirst()
            guard !port.isEmpty, !port.contains(":") else { throw url.formError }
            guard let number = HostAndPort.port(port), number > 0 else { throw url.portError(port) }
        }
        guard url.tail.isEmpty else { throw url.pathError }
    }

    private static func isAddressByte(_ byte: UInt8) -> Bool { (0x21..<0x7f).contains(byte) && byte != UInt8(ascii: "\"") }
}
