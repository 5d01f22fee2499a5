import Foundation

/// The settings of `/etc/resolv.conf`, with the defaults of resolv.conf(5).
struct ResolverConfiguration: Equatable, Sendable {
    struct Server: Equatable, Sendable {
        /// A numeric IP address.
        var address: String
        var port: UInt16 = 53
    }

    var servers: [Server] = []
    var search: [String] = []
    var minDots = 1
    /// The timeout of one query to one server.
    var timeoutSeconds = 5
    var attempts = 2

    private static let path = "/etc/resolv.conf"
    private static let maxServers = 3
    private static let maxSearchDomains = 6

    init() {}

    init(parsing text: String) {
        for line in text.split(whereSeparator: \.isNewline) {
            let plain = line.prefix { $0 != "#" && $0 != ";" }
            let words = plain.split { $0 == " " || $0 == "\t" }.map(String.init)
            guard let keyword = words.first, words.count > 1 else { continue }
            switch keyword {
            case "nameserver": if servers.count < Self.maxServers { servers.append(Server(address: words[1])) }
            case "domain": search = [words[1]]
            case "search": search = Array(words.dropFirst().prefix(Self.maxSearchDomains))
            case "options": for word in words.dropFirst() { apply(option: word) }
            default: break
            }
        }
        if servers.isEmpty { servers = [Server(address: "127.0.0.1")] }
    }

    /// The system's current configuration.
    static var system: ResolverConfiguration {
        // Without the file, the name server on the local host is used.
        let data = FileManager.default.contents(atPath: path) ?? Data()
        return ResolverConfiguration(parsing: String(decoding: data.prefix(64 << 10), as: UTF8.self))
    }

    private mutating func apply(option: String) {
        func number(_ name: String, _ range: ClosedRange<Int>) -> Int? {
            guard option.hasPrefix(name), let value = Int(option.dropFirst(name.count)) else { return nil }
            return min(max(value, range.lowerBound), range.upperBound)
        }
        if let value = number("timeout:", 1...30) { timeoutSeconds = value }
        if let value = number("attempts:", 1...5) { attempts = value }
        if let value = number("ndots:", 0...15) { minDots = value }
    }

    /// The names to query, in order. The name itself comes first if it has at least `minDots` dots, else last.
    func candidates(_ name: String) -> [String] {
        if name.hasSuffix(".") { return [String(name.dropLast())] }
        let suffixed = search.map { suffix in name + "." + (suffix.hasSuffix(".") ? suffix.dropLast() : suffix[...]) }
        return name.count(where: { $0 == "." }) >= minDots ? [name] + suffixed : suffixed + [name]
    }
}
