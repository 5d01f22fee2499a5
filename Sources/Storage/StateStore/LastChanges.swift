import MVCC

/// The first and last change of each key in a list of changes, sorted by key. Writing in key order makes neighbouring
/// keys share pages, and gives the same result regardless of flush boundaries.
///
/// The keys are first copied into one buffer. Sorting compares each key about a dozen times, and on scattered heap
/// allocations each comparison would cost a cache miss and a retain.
struct LastChanges {
    /// The list indexes of one key's first and last change.
    struct Indexes {
        let first: Int
        fileprivate(set) var last: Int
    }

    private(set) var indexes: [Indexes] = []

    /// - Parameter key: Returns the key of the change at an index below `count`.
    init(count: Int, key: (Int) -> [UInt8]) {
        var keys: [UInt8] = []
        var starts: [Int] = [0]
        starts.reserveCapacity(count + 1)
        for index in 0..<count {
            keys += key(index)
            starts.append(keys.count)
        }
        indexes.reserveCapacity(count)
        keys.withUnsafeBytes { keys in
            starts.withUnsafeBufferPointer { starts in
                // All indexes are below `count`, and all starts lie within `keys`.
                func order(_ left: Int, _ right: Int) -> Int {
                    UnsafeRawBufferPointer(rebasing: keys[starts[left]..<starts[left + 1]])
                        .compareBytes(to: UnsafeRawBufferPointer(rebasing: keys[starts[right]..<starts[right + 1]]))
                }
                // The sort is stable, so the changes of a key keep their order.
                for index in (0..<count).sorted(by: { order($0, $1) < 0 }) {
                    if let previous = indexes.last, order(previous.last, index) == 0 {
                        indexes[indexes.count - 1].last = index
                    } else {
                        indexes.append(Indexes(first: index, last: index))
                    }
                }
            }
        }
    }
}
