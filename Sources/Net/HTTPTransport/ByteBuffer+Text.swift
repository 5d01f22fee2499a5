import NIOCore

// Short strings are written in batches with `writeWithOutputRawSpan`, because reserving capacity and checking that the
// buffer is uniquely referenced cost more than copying the string.
//
// The reserved capacity is a constant or the measured size of the same bytes, so a client cannot cause an overflow. If
// the capacity is too small anyway, the process traps instead of corrupting memory.

extension OutputRawSpan {
    /// - Precondition: The span has enough free capacity.
    @inlinable
    package mutating func append(_ text: StaticString) {
        text.withUTF8Buffer { append(copying: UnsafeRawBufferPointer($0)) }
    }

    /// - Precondition: The span has enough free capacity.
    @inlinable
    package mutating func append(_ bytes: [UInt8]) { bytes.withUnsafeBytes { append(copying: $0) } }

    /// - Precondition: The span has enough free capacity.
    mutating func append(text: String) {
        var text = text
        text.withUTF8 { append(copying: UnsafeRawBufferPointer($0)) }
    }

    /// - Precondition: The span has enough free capacity.
    @inlinable
    package mutating func append(copying bytes: UnsafeRawBufferPointer) {
        withUnsafeMutableBytes { storage, count in
            precondition(bytes.count <= storage.count - count, "text exceeds the reserved capacity")
            guard let from = bytes.baseAddress, let to = storage.baseAddress else { return }
            (to + count).copyMemory(from: from, byteCount: bytes.count)
            count += bytes.count
        }
    }

    /// Appends the number in decimal, at most 20 digits.
    ///
    /// - Precondition: The span has enough free capacity.
    package mutating func append(decimal number: UInt64) {
        var digits = 1
        var bound: UInt64 = 10
        while number >= bound {
            digits += 1
            let (next, isTooLarge) = bound.multipliedReportingOverflow(by: 10)
            if isTooLarge { break }
            bound = next
        }
        withUnsafeMutableBytes { storage, count in
            precondition(digits <= storage.count - count, "number exceeds the reserved capacity")
            var rest = number
            for digit in stride(from: count + digits - 1, through: count, by: -1) {
                storage[digit] = UInt8(ascii: "0") + UInt8(truncatingIfNeeded: rest % 10)
                rest /= 10
            }
            count += digits
        }
    }
}

extension ByteBuffer {
    /// Writes the number in decimal digits, without going through a `String`.
    package mutating func writeDecimal(_ number: UInt64) {
        writeWithOutputRawSpan(minimumWritableBytes: 20) { $0.append(decimal: number) }
    }

    package mutating func writeDecimal(_ number: Int64) {
        if number < 0 { writeInteger(UInt8(ascii: "-")) }
        writeDecimal(number.magnitude)
    }
}
