import Revisions

/// Of a list of changes the last one of each key, in the order of the keys: neighbours share pages, and a file comes out the same wherever layers are cut.
///
/// The keys are copied one behind the other first. Sorting looks at each a dozen times, and where they lie, all over the heap, each look misses the
/// processor's cache and counts a reference.
struct LastChanges {
    /// Places in the list of the changes of one key.
    struct Places {
        let first: Int
        fileprivate(set) var last: Int
    }

    private(set) var places: [Places] = []

    /// - Parameter key: of the change at a place below `count`.
    init(count: Int, key: (Int) -> [UInt8]) {
        var (keys, starts): ([UInt8], [Int]) = ([], [0])
        starts.reserveCapacity(count + 1)
        for place in 0..<count {
            keys += key(place)
            starts.append(keys.count)
        }
        places.reserveCapacity(count)
        keys.withUnsafeBytes { keys in
            starts.withUnsafeBufferPointer { starts in
                // All places are below `count`, and all starts within `keys`.
                func order(_ left: Int, _ right: Int) -> Int {
                    UnsafeRawBufferPointer(rebasing: keys[starts[left]..<starts[left + 1]])
                        .order(against: UnsafeRawBufferPointer(rebasing: keys[starts[right]..<starts[right + 1]]))
                }
                // Stable: the changes of a key stay in their order.
                for place in (0..<count).sorted(by: { order($0, $1) < 0 }) {
                    if let before = places.last, order(before.last, place) == 0 {
                        places[places.count - 1].last = place
                    } else {
                        places.append(Places(first: place, last: place))
                    }
                }
            }
        }
    }
}
