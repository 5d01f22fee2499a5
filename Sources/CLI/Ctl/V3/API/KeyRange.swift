import EtcdProto
import FoundationEssentials
import SwiftProtobuf

extension V3 {
    /// A single key, or the half-open range from `key` to `end`.
    struct KeyRange: Equatable, Sendable {
        /// The smallest key. As a range end, it means no upper bound.
        static let zero: [UInt8] = [0]

        var key: [UInt8]
        /// Empty for a single key.
        var end: [UInt8] = []

        static func prefix(_ key: [UInt8]) -> KeyRange {
            key.isEmpty ? KeyRange(key: zero, end: zero) : KeyRange(key: key, end: end(ofPrefix: key))
        }
        static func from(_ key: [UInt8]) -> KeyRange { KeyRange(key: key.isEmpty ? zero : key, end: zero) }

        /// Returns the smallest key that is greater than every key with this prefix.
        static func end(ofPrefix prefix: [UInt8]) -> [UInt8] {
            guard let last = prefix.lastIndex(where: { $0 < 0xff }) else { return zero }
            return prefix[..<last] + [prefix[last] + 1]
        }

        var rangeRequest: Etcdserverpb_RangeRequest {
            .with {
                $0.key = Data(key)
                $0.rangeEnd = Data(end)
            }
        }

        var deleteRequest: Etcdserverpb_DeleteRangeRequest {
            .with {
                $0.key = Data(key)
                $0.rangeEnd = Data(end)
            }
        }

    }
}
