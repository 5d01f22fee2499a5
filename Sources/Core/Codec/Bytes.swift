/// Writes numbers and byte strings in etclite's binary encoding: little-endian 64-bit words, and varints for lengths.
package struct ByteWriter: Sendable {
    package private(set) var bytes: [UInt8] = []

    package init() {}

    package var count: Int { bytes.count }

    /// Discards the contents. The storage is kept for reuse unless it exceeds `maxCapacity`.
    package mutating func removeAll(keepingUpTo maxCapacity: Int) {
        bytes.removeAll(keepingCapacity: bytes.capacity <= maxCapacity)
    }

    package mutating func write(_ byte: UInt8) { bytes.append(byte) }

    mutating func write(_ flag: Bool) { bytes.append(flag ? 1 : 0) }

    /// Writes an LEB128 varint: seven bits per byte, least significant first, with the high bit set on all but the last
    /// byte.
    package mutating func writeVarint(_ value: UInt64) {
        var rest = value
        while rest >= 0x80 {
            bytes.append(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        bytes.append(UInt8(truncatingIfNeeded: rest))
    }

    package mutating func write(_ value: UInt64) {
        withUnsafeBytes(of: value.littleEndian) { bytes.append(contentsOf: $0) }
    }

    /// Writes the length followed by the bytes.
    package mutating func write(_ string: [UInt8]) {
        writeVarint(UInt64(string.count))
        append(string)
    }

    /// Writes the bytes without a length.
    package mutating func append(_ string: [UInt8]) { bytes.append(contentsOf: string) }
}

/// Reads the output of `ByteWriter`. All lengths are untrusted, and a read past the end returns nil.
package struct ByteReader: Sendable {
    private let bytes: [UInt8]
    private var position: Int

    /// - Parameter start: The offset at which to start, clamped to the bounds of `bytes`.
    package init(_ bytes: [UInt8], from start: Int = 0) {
        self.bytes = bytes
        position = min(max(0, start), bytes.count)
    }

    package var isAtEnd: Bool { position == bytes.count }
    /// Bytes not yet read.
    package var remaining: Int { bytes.count - position }

    package mutating func readByte() -> UInt8? {
        guard position < bytes.count else { return nil }
        defer { position += 1 }
        return bytes[position]
    }

    /// Returns nil for a byte other than 0 and 1.
    mutating func readBool() -> Bool? { readByte().flatMap { $0 <= 1 ? $0 == 1 : nil } }

    package mutating func readVarint() -> UInt64? {
        var value: UInt64 = 0
        for shift in stride(from: UInt64(0), to: 64, by: 7) {
            guard let byte = readByte() else { return nil }
            // The tenth byte may contribute only one bit.
            guard shift < 63 || byte <= 1 else { return nil }
            value |= UInt64(byte & 0x7f) << shift
            if byte & 0x80 == 0 { return value }
        }
        return nil
    }

    package mutating func readWord() -> UInt64? {
        guard bytes.count - position >= 8 else { return nil }
        var value: UInt64 = 0
        for offset in 0..<8 { value |= UInt64(bytes[position + offset]) << (UInt64(offset) * 8) }
        position += 8
        return value
    }

    package mutating func readString() -> [UInt8]? {
        guard let count = readVarint() else { return nil }
        return readBytes(count)
    }

    package mutating func readBytes(_ count: UInt64) -> [UInt8]? {
        guard count <= UInt64(bytes.count - position) else { return nil }
        defer { position += Int(count) }
        return Array(bytes[position..<(position + Int(count))])
    }
}
