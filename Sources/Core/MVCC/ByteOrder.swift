extension [UInt8] {
    /// Compares lexicographically, in key order. Returns a negative number, zero or a positive number, like `memcmp`.
    package func compareBytes(to other: [UInt8]) -> Int {
        withUnsafeBytes { one in other.withUnsafeBytes { one.compareBytes(to: $0) } }
    }
}

extension UnsafeRawBufferPointer {
    /// Compares like the array version, eight bytes at a time: every lookup, range and watch calls this.
    package func compareBytes(to other: UnsafeRawBufferPointer) -> Int {
        // No load reads past the end of the shorter buffer.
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
