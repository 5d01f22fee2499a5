/// The memory that the response to one operation may still take.
///
/// A small transaction can read the same large value thousands of times, so the size of a response is not bounded by that of
/// the request or of the store. The allowance limits only what is reported, never what is written: members with different
/// allowances, or with none, reach the same state.
struct ResponseAllowance {
    private(set) var bytesLeft: Int

    init(bytes: Int) { bytesLeft = bytes }

    var isExceeded: Bool { bytesLeft < 0 }

    mutating func spend(on state: KeyValue) { if !isExceeded { bytesLeft -= state.bytes } }

    mutating func spend(on states: [KeyValue]) { for state in states { spend(on: state) } }

    mutating func markExceeded() { bytesLeft = -1 }

    /// A limit for a scan that is reached only when the states found exceed the allowance.
    func limit(keys: Int = .max, bytes: Int = .max) -> RangeLimit {
        RangeLimit(keys: min(keys, max(0, bytesLeft) / KeyValue(key: []).bytes + 1), bytes: min(bytes, max(1, bytesLeft)))
    }
}

extension Operation {
    /// The most memory that its response may take when it is built in one piece. Ranges in key order are read in pieces instead.
    package var maxResponseBytes: Int {
        if case .txn = self { 64 << 20 } else { Self.maxRangeBytes }
    }

    static let maxRangeBytes = 256 << 20
}
