import FoundationEssentials
import History

/// The responses for `du` and `top`.
extension Inspect {
    /// The usage of a part of the selected keys.
    package struct Usage: Codable, Sendable {
        private struct Group: Codable {
            /// Nil for the sum of the groups that are not listed.
            let prefix: Data?
            let keys: Int64
            let bytes: Int64
            let oldBytes: Int64

            init(_ amount: UsageReport.Amount, of prefix: [UInt8]?) {
                self.prefix = prefix.map { Data($0) }
                keys = amount.keys
                bytes = amount.bytes
                oldBytes = amount.oldBytes
            }
        }

        private let groups: [Group]
        /// The cursor of the next part; nil for the last one.
        package let next: Data?
        private let isFiltered: Bool?
        package let permissions: Permissions?

        package init(_ report: UsageReport, next: [UInt8]?, permissions: Permissions?) {
            self.permissions = permissions
            groups = report.groups.map { Group($0.amount, of: $0.prefix) } + [Group(report.other, of: nil)]
            self.next = next.map { Data($0) }
            isFiltered = permissions != nil
        }

        package func add(to usage: inout PrefixUsage) {
            for group in groups {
                usage.add(
                    UsageReport.Amount(keys: group.keys, bytes: group.bytes, oldBytes: group.oldBytes),
                    to: group.prefix.map { Array($0) })
            }
        }
    }

    package static let maxSampleMilliseconds = 600_000

    /// The key requests that one member received during a sample.
    package struct Traffic: Codable, Sendable {
        /// A key prefix, or a client as `host` or `user@host`.
        package struct Name: Codable, Hashable, Sendable {
            package let api: UInt8
            /// Nil for the sum of the rows that are not listed.
            package let text: Data?

            package init(_ space: KeySpace, _ text: [UInt8]) { self.init(api: space.rawValue, text: Data(text)) }
            fileprivate init(api: UInt8, text: Data?) {
                self.api = api
                self.text = text
            }
        }

        package struct Counts: Codable, Sendable {
            package private(set) var reads: Int64 = 0
            package private(set) var writes: Int64 = 0
            /// The size of the values in the writes.
            package private(set) var writtenBytes: Int64 = 0

            package init() {}

            /// One request.
            package init(isWrite: Bool, bytes: Int) {
                (reads, writes, writtenBytes) = isWrite ? (0, 1, Int64(bytes)) : (1, 0, 0)
            }

            package var requests: Int64 { Self.sum(reads, writes) }

            package mutating func add(_ other: Counts) {
                reads = Self.sum(reads, other.reads)
                writes = Self.sum(writes, other.writes)
                writtenBytes = Self.sum(writtenBytes, other.writtenBytes)
            }

            private static func sum(_ one: Int64, _ other: Int64) -> Int64 {
                Int64(clamping: Int128(one) + Int128(other))
            }
        }

        package struct Row: Codable, Sendable {
            package let name: Name
            package let counts: Counts

            package init(_ name: Name, _ counts: Counts) {
                self.name = name
                self.counts = counts
            }
        }

        package let origin: Origin
        package let prefixes: [Row]
        package let clients: [Row]

        package init(_ origin: Origin, prefixes: [Row], clients: [Row]) {
            self.origin = origin
            self.prefixes = prefixes
            self.clients = clients
        }

        /// Sums rows of the same name. Returns the busiest ones in order, followed by the sum of the others for each
        /// API.
        package static func busiest(_ count: Int, of rows: [Row]) -> [Row] {
            func summed(_ rows: [Row]) -> [Row] {
                var sums: [Name: Counts] = [:]
                for row in rows { sums[row.name, default: Counts()].add(row.counts) }
                return sums.map { Row($0.key, $0.value) }.sorted {
                    guard $0.counts.requests == $1.counts.requests else {
                        return $0.counts.requests > $1.counts.requests
                    }
                    guard $0.name.api == $1.name.api else { return $0.name.api > $1.name.api }
                    return ($0.name.text ?? Data()).lexicographicallyPrecedes($1.name.text ?? Data())
                }
            }
            let named = summed(rows.filter { $0.name.text != nil })
            let others = named.dropFirst(count) + rows.filter { $0.name.text == nil }
            return Array(named.prefix(count)) + summed(others.map { Row(Name(api: $0.name.api, text: nil), $0.counts) })
        }
    }
}
