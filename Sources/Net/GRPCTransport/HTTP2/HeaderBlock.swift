import Glibc
import GoCompat
import HTTPTransport

/// The fields of a received header block, packed into one allocation. A gRPC call needs few of them as a `String`.
struct HeaderBlock {
    /// A name or a value. It is valid only during the call that it is passed to.
    struct Text {
        let bytes: UnsafeRawBufferPointer

        /// Bytes beyond ASCII are percent-encoded.
        var string: String {
            bytes.reduce(0, |) < 0x80 ? String(decoding: bytes, as: UTF8.self) : String(escapingNonASCII: bytes)
        }

        func equals(_ other: String) -> Bool {
            guard let start = bytes.baseAddress, other.utf8.count == bytes.count else { return false }
            return memcmp(start, other, bytes.count) == 0
        }

        @inline(__always)
        func hasPrefix(_ prefix: StaticString) -> Bool {
            guard let start = bytes.baseAddress, bytes.count >= prefix.utf8CodeUnitCount else { return false }
            return memcmp(start, prefix.utf8Start, prefix.utf8CodeUnitCount) == 0
        }

        @inline(__always)
        static func ~= (pattern: StaticString, text: Text) -> Bool {
            text.bytes.count == pattern.utf8CodeUnitCount && text.hasPrefix(pattern)
        }
    }

    private struct Lengths: BitwiseCopyable {
        let name: Int
        let value: Int
    }

    var endsStream: Bool = false
    /// The size of the list, in which each field counts 32 bytes more than its text (RFC 7541 §4.1).
    private(set) var listBytes: Int = 0
    /// For each field its `Lengths`, its name and its value, in the first `usedBytes`. Appending to an array costs more
    /// than such a short copy.
    private var storage: [UInt8] = []
    private var usedBytes: Int = 0

    /// Enough for the headers of etcd's clients.
    private static let usualBytes: Int = 512

    var allocatedBytes: Int { storage.capacity }

    /// Returns false, and adds nothing, if the list would be larger than `maxListBytes`.
    mutating func append(name: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer, maxListBytes: Int) -> Bool {
        let size = listBytes + name.count + value.count + 32
        guard size <= maxListBytes else { return false }
        listBytes = size
        let start = usedBytes
        let nameStart = start + MemoryLayout<Lengths>.size
        let valueStart = nameStart + name.count
        usedBytes = valueStart + value.count
        if usedBytes > storage.count {
            storage += repeatElement(0, count: max(usedBytes - storage.count, Self.usualBytes))
        }
        storage.withUnsafeMutableBytes { bytes in
            bytes.storeBytes(of: Lengths(name: name.count, value: value.count), toByteOffset: start, as: Lengths.self)
            UnsafeMutableRawBufferPointer(rebasing: bytes[nameStart...]).copyMemory(from: name)
            UnsafeMutableRawBufferPointer(rebasing: bytes[valueStart...]).copyMemory(from: value)
        }
        return true
    }

    /// Visits the fields in their order until `isValid` returns false, and returns whether it never did.
    @inline(__always)
    func allSatisfy(_ isValid: (_ name: Text, _ value: Text) -> Bool) -> Bool {
        storage.withUnsafeBytes { bytes in
            var offset = 0
            func take(_ count: Int) -> UnsafeRawBufferPointer {
                defer { offset += count }
                return UnsafeRawBufferPointer(rebasing: bytes[offset..<offset + count])
            }
            while offset < usedBytes {
                let lengths = take(MemoryLayout<Lengths>.size).loadUnaligned(as: Lengths.self)
                guard isValid(Text(bytes: take(lengths.name)), Text(bytes: take(lengths.value))) else { return false }
            }
            return true
        }
    }

    /// A copy of all fields.
    var fields: HTTPFieldList {
        var fields: HTTPFieldList = []
        _ = allSatisfy { name, value in
            fields.append((name.string, value.string))
            return true
        }
        return fields
    }
}
