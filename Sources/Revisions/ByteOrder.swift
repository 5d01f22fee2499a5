extension [UInt8] {
    /// Below zero when these bytes come before the others, zero when they are the same: the order of keys.
    package func order(against other: [UInt8]) -> Int { withUnsafeBytes { one in other.withUnsafeBytes { one.order(against: $0) } } }
}

extension UnsafeRawBufferPointer {
    /// As that of arrays. Eight bytes at a time, because every look-up, every range and every watch comes here.
    package func order(against other: UnsafeRawBufferPointer) -> Int {
        // Each load ends at or before the end of the shorter one.
        let common = Swift.min(count, other.count)
        var position = 0
        while position + 8 <= common {
            let left = loadUnaligned(fromByteOffset: position, as: UInt64.self)
            let right = other.loadUnaligned(fromByteOffset: position, as: UInt64.self)
            if left != right { return UInt64(bigEndian: left) < UInt64(bigEndian: right) ? -1 : 1 }
            position += 8
        }
        while position < common {
            if self[position] != other[position] { return self[position] < other[position] ? -1 : 1 }
            position += 1
        }
        return count - other.count
    }
}
