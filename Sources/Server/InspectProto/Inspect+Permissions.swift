import FoundationEssentials
import MVCC

extension Inspect {
    /// The keys of a selection that the caller may read, also beyond this page. By comparing them, a client tells a
    /// permission that has ended between two pages from the end of the result.
    package struct Permissions: Codable, Sendable {
        private struct Range: Codable, Sendable {
            let key: Data
            let rangeEnd: Data
        }

        private let readable: [Range]
        /// Whether the query has left out a hidden v2 key in a directory that the caller may read. Nil if the member does not say.
        package var omitsHidden: Bool? = false
        /// Whether it has left out the selected v2 directory, which has a TTL, and contains keys that the caller may read.
        package var omitsExpiry: Bool?

        package init(_ ranges: [KeyRange]) {
            readable = ranges.map { Range(key: Data($0.start), rangeEnd: Data($0.rangeEnd)) }
        }

        package var ranges: [KeyRange] { readable.map { KeyRange(key: Array($0.key), rangeEnd: Array($0.rangeEnd)) } }
    }
}
