/// Encodes DNS SRV queries and decodes their responses (RFC 1035 §4, RFC 2782). Responses are untrusted input.
struct DNSMessage: Equatable {
    enum Record: Equatable {
        case service(SRVRecord)
        case alias(target: String)
    }

    var id: UInt16
    var isTruncated: Bool
    /// The RCODE: 0 for no error, 2 for server failure, 3 for no such name (RFC 1035 §4.1.1).
    var code: UInt8
    /// The name in the question section.
    var name: String
    /// The SRV and CNAME records of the answer section, with their owner names.
    var records: [(owner: String, record: Record)]

    static let srvType: UInt16 = 33
    private static let cnameType: UInt16 = 5
    private static let internetClass: UInt16 = 1

    static func == (left: DNSMessage, right: DNSMessage) -> Bool {
        left.id == right.id && left.isTruncated == right.isTruncated && left.code == right.code && left.name == right.name
            && left.records.map(\.owner) == right.records.map(\.owner)
            && left.records.map(\.record) == right.records.map(\.record)
    }

    /// Encodes an SRV query with recursion desired. Returns nil if `name` is not a valid domain name.
    static func query(_ name: String, id: UInt16) -> [UInt8]? {
        var bytes: [UInt8] = [UInt8(id >> 8), UInt8(id & 0xff), 1, 0, 0, 1, 0, 0, 0, 0, 0, 0]
        let rooted = name.hasSuffix(".") ? name.dropLast() : name[...]
        guard !rooted.isEmpty, rooted.utf8.count <= 253 else { return nil }
        for label in rooted.utf8.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false) {
            guard (1...63).contains(label.count) else { return nil }
            bytes.append(UInt8(label.count))
            bytes.append(contentsOf: label)
        }
        return bytes + [0, UInt8(srvType >> 8), UInt8(srvType & 0xff), UInt8(internetClass >> 8), UInt8(internetClass & 0xff)]
    }

    /// Returns nil unless `bytes` is a well-formed response to a single SRV question.
    init?(response bytes: [UInt8]) {
        var reader = Reader(bytes: bytes)
        guard let id = reader.readUInt16(), let flags = reader.readUInt16(), let questionCount = reader.readUInt16(),
            let answerCount = reader.readUInt16(),
            reader.skip(4), flags & 0x8000 != 0, questionCount == 1, let name = reader.name(), let type = reader.readUInt16(),
            let kind = reader.readUInt16(), type == Self.srvType, kind == Self.internetClass
        else { return nil }
        (self.id, self.name) = (id, name)
        isTruncated = flags & 0x0200 != 0
        code = UInt8(flags & 0xf)
        records = []
        // A truncated response may end anywhere. The caller repeats the query over TCP.
        guard !isTruncated else { return }
        for _ in 0..<answerCount {
            guard let owner = reader.name(), let type = reader.readUInt16(), let kind = reader.readUInt16(), reader.skip(4),
                let length = reader.readUInt16(), let end = reader.offset(after: Int(length))
            else { return nil }
            if kind == Self.internetClass {
                switch type {
                case Self.srvType:
                    guard let priority = reader.readUInt16(), let weight = reader.readUInt16(), let port = reader.readUInt16(),
                        let target = reader.name(), reader.position == end
                    else { return nil }
                    let service = SRVRecord(priority: priority, weight: weight, port: port, target: target)
                    records.append((owner, .service(service)))
                case Self.cnameType:
                    guard let target = reader.name(), reader.position == end else { return nil }
                    records.append((owner, .alias(target: target)))
                default: break
                }
            }
            reader.position = end
        }
    }

    private struct Reader {
        let bytes: [UInt8]
        var position = 0

        mutating func readUInt16() -> UInt16? {
            guard position + 2 <= bytes.count else { return nil }
            defer { position += 2 }
            return UInt16(bytes[position]) << 8 | UInt16(bytes[position + 1])
        }

        mutating func skip(_ count: Int) -> Bool {
            guard let end = offset(after: count) else { return false }
            position = end
            return true
        }

        func offset(after count: Int) -> Int? { position + count <= bytes.count ? position + count : nil }

        /// Reads a name, in lower case and without the trailing dot; the root is empty. Compression pointers must point backward,
        /// which guarantees termination.
        mutating func name() -> String? {
            var labels: [String] = []
            var length = 0
            var cursor = position
            var bound = bytes.count
            var hasJumped = false
            while cursor < bound {
                let count = Int(bytes[cursor])
                switch count {
                case 0:
                    if !hasJumped { position = cursor + 1 }
                    return labels.joined(separator: ".")
                case 1...63:
                    guard cursor + 1 + count <= bytes.count else { return nil }
                    let label = bytes[cursor + 1..<cursor + 1 + count]
                    length += count + 1
                    // Reject names that cannot appear in a URL.
                    guard length <= 255, label.allSatisfy({ $0 > 0x20 && $0 < 0x7f && $0 != UInt8(ascii: ".") }) else {
                        return nil
                    }
                    labels.append(String(decoding: label, as: UTF8.self).lowercased())
                    cursor += 1 + count
                case 0xc0...0xff:
                    guard cursor + 2 <= bytes.count else { return nil }
                    let target = (count & 0x3f) << 8 | Int(bytes[cursor + 1])
                    if !hasJumped { position = cursor + 2 }
                    hasJumped = true
                    guard target < cursor else { return nil }
                    // The labels at the target must lie before this pointer.
                    bound = cursor
                    cursor = target
                default: return nil
                }
            }
            return nil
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
