#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#endif

/// Queries the host's name servers for SRV records over UDP, and over TCP when the response is truncated. C libraries have no
/// common API for SRV queries.
///
/// Blocks its thread for at most `timeoutSeconds` × `attempts` × the number of servers per name.
package struct DNSResolver: Sendable {
    let configuration: ResolverConfiguration

    package static var system: DNSResolver { DNSResolver(configuration: .system) }

    /// The maximum length of a CNAME chain.
    private static let maxAliases = 8
    private static let maxDatagramBytes = 65_535

    /// A failed lookup. The messages are those of Go's resolver, so that they can be searched for.
    package struct DNSLookupError: Error, Equatable, Sendable, CustomStringConvertible {
        let name: String
        let server: String
        let reason: String

        package var description: String { "lookup \(name)\(server.isEmpty ? "" : " on " + server): \(reason)" }
    }

    private enum Reply {
        case records([SRVRecord])
        case noSuchName
        /// Another server may succeed.
        case failed(String)
    }

    /// The SRV records of a name, in random order and never empty. Priority and weight are left to the caller.
    package func srvRecords(_ name: String) throws(DNSLookupError) -> [SRVRecord] {
        var last = DNSLookupError(name: name, server: "", reason: "no such host")
        for candidate in configuration.candidates(name) {
            do {
                return try records(of: candidate).shuffled()
            } catch {
                // Prefer the error for the name itself to those for names with a search suffix.
                if candidate == name || last.server.isEmpty {
                    last = DNSLookupError(name: name, server: error.server, reason: error.reason)
                }
            }
        }
        throw last
    }

    private func records(of name: String) throws(DNSLookupError) -> [SRVRecord] {
        var last = DNSLookupError(name: name, server: "", reason: "no such host")
        for _ in 0..<configuration.attempts {
            for server in configuration.servers {
                let text =
                    server.address.contains(":") ? "[\(server.address)]:\(server.port)" : "\(server.address):\(server.port)"
                switch resolveAliases(name, at: server) {
                case .records(let records): return records
                case .noSuchName: throw DNSLookupError(name: name, server: text, reason: "no such host")
                case .failed(let reason): last = DNSLookupError(name: name, server: text, reason: reason)
                }
            }
        }
        throw last
    }

    private func resolveAliases(_ name: String, at server: ResolverConfiguration.Server) -> Reply {
        var name = name.lowercased()
        for _ in 0..<Self.maxAliases {
            let message: DNSMessage
            switch sendQuery(name, at: server) {
            case .success(let response): message = response
            case .failure(let failure): return .failed(failure.reason)
            }
            switch message.code {
            case 0: break
            case 3: return .noSuchName
            default: return .failed("server misbehaving")
            }
            let end = message.canonicalName(of: name)
            let records = message.records.compactMap { owner, record -> SRVRecord? in
                guard owner == end, case .service(let service) = record, !service.target.isEmpty, service.port != 0 else {
                    return nil
                }
                return service
            }
            if !records.isEmpty { return .records(records) }
            // The server returned a CNAME without resolving it.
            guard end != name else { return .noSuchName }
            name = end
        }
        return .failed("too many aliases")
    }

    private struct DNSQueryError: Error {
        let reason: String
    }

    private func sendQuery(_ name: String, at server: ResolverConfiguration.Server) -> Result<DNSMessage, DNSQueryError> {
        let id = UInt16.random(in: .min ... .max)
        guard let query = DNSMessage.query(name, id: id) else { return .failure(DNSQueryError(reason: "no such host")) }
        func matchesQuery(_ message: DNSMessage) -> Bool { message.id == id && message.name == name }
        let deadline = DNSSocket.now + Int64(configuration.timeoutSeconds) * 1000
        do {
            let datagrams = try DNSSocket(server, isStream: false, deadline: deadline)
            try datagrams.send(query)
            while true {
                // Ignore datagrams that are not the response to this query.
                guard let response = DNSMessage(response: try datagrams.receive(atMost: Self.maxDatagramBytes)),
                    matchesQuery(response)
                else { continue }
                guard response.isTruncated else { return .success(response) }
                break
            }
            let stream = try DNSSocket(server, isStream: true, deadline: deadline)
            try stream.send([UInt8(query.count >> 8), UInt8(query.count & 0xff)] + query)
            let length = try stream.receive(exactly: 2)
            guard let response = DNSMessage(response: try stream.receive(exactly: Int(length[0]) << 8 | Int(length[1]))),
                matchesQuery(response),
                !response.isTruncated
            else { return .failure(DNSQueryError(reason: "cannot unmarshal DNS message")) }
            return .success(response)
        } catch {
            return .failure(DNSQueryError(reason: error.reason))
        }
    }
}

extension DNSMessage {
    /// The name at the end of the CNAME chain in this response.
    fileprivate func canonicalName(of name: String) -> String {
        var name = name
        for _ in records {
            let next = records.lazy.compactMap { owner, record -> String? in
                if owner == name, case .alias(let target) = record { target } else { nil }
            }.first
            guard let next else { break }
            name = next
        }
        return name
    }
}

/// A socket to a name server, with one deadline for all operations.
private final class DNSSocket {
    struct DNSSocketError: Error {
        let reason: String
    }

    private let descriptor: CInt
    private let deadline: Int64

    /// Monotonic time in milliseconds.
    static var now: Int64 {
        var time = timespec()
        clock_gettime(CLOCK_MONOTONIC, &time)
        return Int64(time.tv_sec) * 1000 + Int64(time.tv_nsec) / 1_000_000
    }

    init(_ server: ResolverConfiguration.Server, isStream: Bool, deadline: Int64) throws(DNSSocketError) {
        self.deadline = deadline
        var hints = addrinfo()
        hints.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV
        #if canImport(Glibc)
            let type = isStream ? CInt(SOCK_STREAM.rawValue) : CInt(SOCK_DGRAM.rawValue)
            let flags = CInt(SOCK_CLOEXEC.rawValue) | CInt(SOCK_NONBLOCK.rawValue)
        #else
            let type = isStream ? SOCK_STREAM : SOCK_DGRAM
            let flags = SOCK_CLOEXEC | SOCK_NONBLOCK
        #endif
        hints.ai_socktype = type
        var result: UnsafeMutablePointer<addrinfo>?
        guard getaddrinfo(server.address, String(server.port), &hints, &result) == 0, let address = result else {
            throw DNSSocketError(reason: "\(server.address) is not a valid name server address")
        }
        defer { freeaddrinfo(address) }
        descriptor = socket(address.pointee.ai_family, type | flags, 0)
        guard descriptor >= 0 else { throw DNSSocketError(reason: Self.text(errno)) }
        if connect(descriptor, address.pointee.ai_addr, address.pointee.ai_addrlen) != 0 {
            guard errno == EINPROGRESS else { throw DNSSocketError(reason: "connect: \(Self.text(errno))") }
            try wait(for: Int16(POLLOUT))
            var code: CInt = 0
            var length = socklen_t(MemoryLayout<CInt>.size)
            getsockopt(descriptor, SOL_SOCKET, SO_ERROR, &code, &length)
            guard code == 0 else { throw DNSSocketError(reason: "connect: \(Self.text(code))") }
        }
    }

    deinit { if descriptor >= 0 { close(descriptor) } }

    func send(_ bytes: [UInt8]) throws(DNSSocketError) {
        var rest = bytes[...]
        while !rest.isEmpty {
            try wait(for: Int16(POLLOUT))
            let count = rest.withUnsafeBytes { write(descriptor, $0.baseAddress, $0.count) }
            if count < 0, errno == EINTR || errno == EAGAIN { continue }
            guard count > 0 else { throw DNSSocketError(reason: "write: \(Self.text(errno))") }
            rest = rest.dropFirst(count)
        }
    }

    func receive(atMost most: Int) throws(DNSSocketError) -> [UInt8] {
        while true {
            try wait(for: Int16(POLLIN))
            var code: CInt = 0
            let bytes = [UInt8](unsafeUninitializedCapacity: most) { buffer, count in
                let got = recv(descriptor, buffer.baseAddress, buffer.count, 0)
                code = got < 0 ? errno : 0
                count = max(0, got)
            }
            if code == EINTR || code == EAGAIN { continue }
            guard code == 0 else { throw DNSSocketError(reason: "read: \(Self.text(code))") }
            return bytes
        }
    }

    func receive(exactly count: Int) throws(DNSSocketError) -> [UInt8] {
        var bytes: [UInt8] = []
        while bytes.count < count {
            let more = try receive(atMost: count - bytes.count)
            guard !more.isEmpty else { throw DNSSocketError(reason: "unexpected EOF") }
            bytes += more
        }
        return bytes
    }

    private func wait(for event: Int16) throws(DNSSocketError) {
        while true {
            let remaining = deadline - Self.now
            guard remaining > 0 else { throw DNSSocketError(reason: "i/o timeout") }
            var polled = pollfd(fd: descriptor, events: event, revents: 0)
            let count = poll(&polled, 1, CInt(remaining))
            if count > 0 { return }
            guard count == 0 || errno == EINTR else { throw DNSSocketError(reason: Self.text(errno)) }
        }
    }

    private static func text(_ code: CInt) -> String { String(cString: strerror(code)).lowercased() }
}
