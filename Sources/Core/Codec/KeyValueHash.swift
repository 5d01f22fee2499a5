import MVCC

/// The hash of the v3 keys at one revision, as HashKV reports it. The keys are added in byte order.
package struct KeyValueHash: Sendable {
    private var sum = CRC32C()

    /// An empty store has a hash too.
    package init(revision: Int64) { sum.update(UInt64(bitPattern: revision)) }

    package var value: UInt32 { sum.value }

    package mutating func add(_ state: KeyValue) { state.withBorrowed { add($0) } }

    package mutating func add(_ state: BorrowedKeyValue) {
        for number in [state.created, state.modified, state.version, state.lease, Int64(state.key.count)] {
            sum.update(UInt64(bitPattern: number))
        }
        sum.update(state.key)
        sum.update(state.value)
    }
}
