/// A set of page or row numbers. It takes a few bits for each if they lie close together, however large they are.
package struct SparseBitSet {
    private var words: [Int64: UInt64] = [:]

    package init() {}

    package var count: Int { words.values.reduce(0) { $0 + $1.nonzeroBitCount } }

    package mutating func insert(_ number: Int64) { words[number >> 6, default: 0] |= 1 << UInt64(number & 63) }

    package func contains(_ number: Int64) -> Bool { words[number >> 6, default: 0] >> UInt64(number & 63) & 1 == 1 }

    package func visitInOrder<Failure>(_ body: (Int64) throws(Failure) -> Void) throws(Failure) {
        for (index, word) in words.sorted(by: { $0.key < $1.key }) {
            var remaining = word
            while remaining != 0 {
                try body(index << 6 | Int64(remaining.trailingZeroBitCount))
                remaining &= remaining - 1
            }
        }
    }
}
