import MVCC

/// An MVCC key that hashes and compares as one run of bytes, whereas an array does so element by element.
struct KeyBytes: Hashable, Comparable, Sendable {
    let bytes: [UInt8]

    init(_ bytes: [UInt8]) { self.bytes = bytes }

    func hash(into hasher: inout Hasher) { bytes.withUnsafeBytes { hasher.combine(bytes: $0) } }

    static func == (left: KeyBytes, right: KeyBytes) -> Bool {
        left.bytes.count == right.bytes.count && left.order(against: right) == 0
    }

    static func < (left: KeyBytes, right: KeyBytes) -> Bool { left.order(against: right) < 0 }

    func order(against other: KeyBytes) -> Int { bytes.compareBytes(to: other.bytes) }
}
