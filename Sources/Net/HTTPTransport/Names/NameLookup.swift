import CResolver
import Glibc
import TLS

/// A query for the addresses of a name or the names of an address, with the results that Go's resolver gives etcd.
package enum NameLookup: Hashable, Sendable {
    case addresses(of: String)
    case names(of: String)

    /// Blocks for as long as `/etc/resolv.conf` allows; an event loop uses `NameResolver`. Returns nothing if the
    /// lookup fails.
    package func run() -> [String] { answer() ?? [] }

    /// Like `run`, but nil if no name server has answered, and empty only if one has said that there is no such record.
    func answer() -> [String]? {
        switch self {
        case .addresses(let name):
            // The C library would read a name only up to a NUL byte.
            guard !name.utf8.contains(0) else { return [] }
            let wanted = Self.normalized(name)
            // In the hosts file, it may stop at the first line, and it does not ignore a trailing dot.
            let listed = Self.hostsFile().filter { $0.names.contains(wanted) }.map(\.address)
            guard let found = Self.systemAddresses(name) else { return listed.isEmpty ? nil : listed }
            return found.allSatisfy(listed.contains) ? found + listed.filter { !found.contains($0) } : found
        case .names(let address):
            // `getnameinfo` returns one name, but a Kubernetes pod has one for each of its services.
            guard let bytes = IPAddress.bytes(address) else { return [] }
            let listed = Self.hostsFile().filter { IPAddress.bytes($0.address) == bytes }.flatMap(\.names)
            return listed.isEmpty ? Self.pointerRecords(bytes)?.map { Self.normalized($0) } : listed
        }
    }

    /// The name in lower case, without a trailing dot.
    static func normalized(_ name: some StringProtocol) -> String {
        name.dropLast(name.last == "." ? 1 : 0).lowercased()
    }

    private static func systemAddresses(_ name: String) -> [String]? {
        var hints = addrinfo()
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        var result: UnsafeMutablePointer<addrinfo>?
        let status = getaddrinfo(name, nil, &hints, &result)
        guard status == 0, let first = result else { return status == EAI_AGAIN || status == EAI_SYSTEM ? nil : [] }
        defer { freeaddrinfo(first) }
        return sequence(first: first.pointee) { $0.ai_next?.pointee }.compactMap { entry in
            var text = [CChar](repeating: 0, count: Int(NI_MAXHOST))
            guard
                getnameinfo(entry.ai_addr, entry.ai_addrlen, &text, socklen_t(NI_MAXHOST), nil, 0, NI_NUMERICHOST) == 0
            else {
                return nil
            }
            return text.withUnsafeBufferPointer { $0.baseAddress.map { String(cString: $0) } }
        }
    }

    private static func pointerRecords(_ address: [UInt8]) -> [String]? {
        let labels: [String] =
            address.count == 4
            ? address.map { String($0) } : address.flatMap { [$0 >> 4, $0 & 15] }.map { String($0, radix: 16) }
        let query = labels.reversed().joined(separator: ".") + (address.count == 4 ? ".in-addr.arpa" : ".ip6.arpa")
        var names: [String] = []
        let isAnswered = withUnsafeMutablePointer(to: &names) { names in
            etclite_dns_pointers(query, names) { context, name in
                if let name { context?.assumingMemoryBound(to: [String].self).pointee.append(String(cString: name)) }
            }
        }
        return isAnswered ? names : nil
    }

    private static func hostsFile() -> [(address: String, names: [String])] {
        guard let file = fopen("/etc/hosts", "re") else { return [] }
        var line = UnsafeMutablePointer<CChar>?.none
        var capacity = 0
        defer {
            free(line)
            fclose(file)
        }
        var entries: [(address: String, names: [String])] = []
        while getline(&line, &capacity, file) > 0, let line {
            let words = String(cString: line).prefix { $0 != "#" }.split(whereSeparator: \.isWhitespace)
            guard let address = words.first.map(String.init), IPAddress.bytes(address) != nil else { continue }
            entries.append((address, words.dropFirst().map { normalized($0) }))
        }
        return entries
    }
}
