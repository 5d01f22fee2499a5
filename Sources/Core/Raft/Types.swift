// These types are compared many times for each write. Without inlinable operators, other modules would call the generic
// ones of `Comparable`, through a witness table.

/// A Raft term. It increases with every election and is 0 before the first (thesis §3.3).
@usableFromInline
package struct Term: Hashable, Comparable, Sendable, ExpressibleByIntegerLiteral, CustomStringConvertible {
    @usableFromInline package var value: UInt64

    @inlinable package init(_ value: UInt64) { self.value = value }
    @inlinable package init(integerLiteral value: UInt64) { self.value = value }

    @inlinable package static func == (left: Term, right: Term) -> Bool { left.value == right.value }
    @inlinable package static func < (left: Term, right: Term) -> Bool { left.value < right.value }
    @inlinable package static func <= (left: Term, right: Term) -> Bool { left.value <= right.value }
    @inlinable package static func > (left: Term, right: Term) -> Bool { left.value > right.value }
    @inlinable package static func >= (left: Term, right: Term) -> Bool { left.value >= right.value }
    @inlinable package var next: Term { Term(value + 1) }
    @usableFromInline package var description: String { String(value) }
}

/// A Raft log index. The first entry has index 1, and 0 means "before the first entry". Not the same as the v2 store's
/// index.
@usableFromInline
package struct Index: Hashable, Comparable, Sendable, ExpressibleByIntegerLiteral, CustomStringConvertible {
    @usableFromInline package var value: UInt64

    @inlinable package init(_ value: UInt64) { self.value = value }
    @inlinable package init(integerLiteral value: UInt64) { self.value = value }

    @inlinable package static func == (left: Index, right: Index) -> Bool { left.value == right.value }
    @inlinable package static func < (left: Index, right: Index) -> Bool { left.value < right.value }
    @inlinable package static func <= (left: Index, right: Index) -> Bool { left.value <= right.value }
    @inlinable package static func > (left: Index, right: Index) -> Bool { left.value > right.value }
    @inlinable package static func >= (left: Index, right: Index) -> Bool { left.value >= right.value }
    @inlinable package var next: Index { Index(value + 1) }
    @inlinable package var previous: Index { Index(value == 0 ? 0 : value - 1) }
    @usableFromInline package var description: String { String(value) }
}

/// A member's 64-bit ID, fixed for the lifetime of its data directory. 0 means no member.
@usableFromInline
package struct MemberID: Hashable, Comparable, Sendable, CustomStringConvertible {
    @usableFromInline package var value: UInt64

    @inlinable package init(_ value: UInt64) { self.value = value }

    @inlinable package static var none: MemberID { MemberID(0) }
    @inlinable package static func == (left: MemberID, right: MemberID) -> Bool { left.value == right.value }
    @inlinable package static func < (left: MemberID, right: MemberID) -> Bool { left.value < right.value }
    @inlinable package func hash(into hasher: inout Hasher) { hasher.combine(value) }

    /// Lower-case hexadecimal without leading zeros, as etcd prints ids.
    @usableFromInline package var description: String { String(value, radix: 16) }

    /// Nil when `hex` is not 1 to 16 hexadecimal digits.
    package init?(hex: String) {
        // `UInt64.init` also accepts a sign.
        guard hex.first?.isHexDigit == true, hex.utf8.count <= 16, let value = UInt64(hex, radix: 16) else {
            return nil
        }
        self.value = value
    }
}

/// A cluster's 64-bit ID, fixed when the cluster is founded or restored. It is written like a `MemberID`.
package struct ClusterID: Hashable, Sendable, CustomStringConvertible {
    package var value: UInt64

    package init(_ value: UInt64) { self.value = value }

    package init?(hex: String) {
        guard let id = MemberID(hex: hex) else { return nil }
        value = id.value
    }

    package var description: String { String(value, radix: 16) }
}

/// The index and term of an entry. Two logs that contain the same position are identical up to it (Log Matching, thesis
/// §3.5).
package struct LogPosition: Hashable, Sendable {
    package var index: Index
    package var term: Term

    package init(index: Index, term: Term) {
        self.index = index
        self.term = term
    }

    package static let origin = LogPosition(index: 0, term: 0)
}

/// The state that a member must persist (thesis figure 3.1). The commit index is a lower bound, stored for inspection.
package struct HardState: Hashable, Sendable {
    package var term: Term
    /// The candidate that this member voted for in `term`, or `.none`.
    package var vote: MemberID
    package var commit: Index

    package init(term: Term = 0, vote: MemberID = .none, commit: Index = 0) {
        self.term = term
        self.vote = vote
        self.commit = commit
    }
}
