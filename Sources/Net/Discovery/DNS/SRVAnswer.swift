import CResolver

/// The SRV and CNAME records in a DNS response. Names are in lower case and without the trailing dot.
struct SRVAnswer {
    /// The name that was queried, with its search domain; empty if there are no records.
    private(set) var question = ""
    /// The SRV records, by owner name.
    private(set) var services: [String: [SRVRecord]] = [:]
    /// The targets of the CNAME records, by owner name.
    private(set) var aliases: [String: String] = [:]
    private var hasInvalidTarget = false

    /// Returns nil if the response is malformed, or has a target that cannot appear in a URL.
    init?(response: [UInt8]) {
        let isWellFormed = withUnsafeMutablePointer(to: &self) { answer in
            etclite_dns_parse(response, CInt(response.count), answer) { context, record in
                context.assumingMemoryBound(to: SRVAnswer.self).pointee.add(record.pointee)
            }
        }
        guard isWellFormed, !hasInvalidTarget else { return nil }
    }

    /// The name at the end of the CNAME chain that starts at the question.
    var canonicalName: String {
        var name = question
        // The bound ends a chain that loops.
        for _ in 0..<aliases.count { name = aliases[name] ?? name }
        return name
    }

    private mutating func add(_ record: etclite_dns_record) {
        question = String(cString: record.question).lowercased()
        let owner = String(cString: record.owner).lowercased()
        let target = String(cString: record.target).lowercased()
        // The resolver escapes spaces, control characters and the like with a backslash.
        if target.utf8.contains(UInt8(ascii: "\\")) { hasInvalidTarget = true }
        if record.is_alias {
            aliases[owner] = target
        } else {
            services[owner, default: []].append(
                SRVRecord(priority: record.priority, weight: record.weight, port: record.port, target: target))
        }
    }
}

/// A DNS SRV record (RFC 2782).
package struct SRVRecord: Equatable, Sendable {
    package let priority: UInt16
    package let weight: UInt16
    package let port: UInt16
    /// The host name, in lower case and without the trailing dot.
    package let target: String
}
