/// A `KeyValue` whose bytes belong to a row or to a list. It is valid only during the call that it is passed to.
package struct BorrowedKeyValue {
    package let key: UnsafeRawBufferPointer
    package let value: UnsafeRawBufferPointer
    package let created: Int64
    package let modified: Int64
    package let version: Int64
    package let lease: Int64

    package init(
        key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer, created: Int64, modified: Int64, version: Int64,
        lease: Int64
    ) {
        self.key = key
        self.value = value
        self.created = created
        self.modified = modified
        self.version = version
        self.lease = lease
    }
}

extension KeyValue {
    package init(copying state: BorrowedKeyValue) {
        self.init(
            key: Array(state.key), value: Array(state.value), created: state.created, modified: state.modified,
            version: state.version, lease: state.lease)
    }

    /// Not generic, because another module would run it unspecialised.
    package func visitBorrowed(_ body: (BorrowedKeyValue) -> Void) { withBorrowed(body) }

    package func withBorrowed<Value, Failure>(_ body: (BorrowedKeyValue) throws(Failure) -> Value) throws(Failure)
        -> Value
    {
        try key.withUnsafeBufferPointer { (key) throws(Failure) in
            try value.withUnsafeBufferPointer { (value) throws(Failure) in
                try body(
                    BorrowedKeyValue(
                        key: UnsafeRawBufferPointer(key), value: UnsafeRawBufferPointer(value), created: created,
                        modified: modified, version: version, lease: lease))
            }
        }
    }
}

/// The keys of a range's result, packed into one allocation, so that rows reach a response without an object for each.
package struct KeyValueList: Equatable, Sendable {
    private struct Header: BitwiseCopyable {
        let keyBytes: Int
        let valueBytes: Int
        let created: Int64
        let modified: Int64
        let version: Int64
        let lease: Int64
    }

    /// For each key a `Header`, the key and the value.
    private var storage: [UInt8] = []
    package private(set) var count = 0

    private static var headerBytes: Int { MemoryLayout<Header>.size }

    package init() {}

    package init(_ states: some Sequence<KeyValue>) { for state in states { append(state) } }

    /// The sum of `KeyValue.bytes`.
    package var bytes: Int { storage.count + count * (KeyValue.overheadBytes - Self.headerBytes) }

    /// - Parameter expected: A limit on the keys that will follow. It only spares copies while the list grows.
    package mutating func append(_ state: BorrowedKeyValue, followedBy expected: RangeLimit = RangeLimit(keys: 0)) {
        let size = storage.count + Self.headerBytes + state.key.count + state.value.count
        count += 1
        if size > storage.capacity {
            let mean = size / count
            // The first keys may be much larger than the others, so they are trusted only a little.
            let following = expected.isExhausted ? 0 : Swift.min(expected.keys, expected.bytes / mean + 1, 8 * count)
            storage.reserveCapacity(Swift.max(size + following * mean / 8 * 9, storage.count / 2 * 3))
        }
        let header = Header(
            keyBytes: state.key.count, valueBytes: state.value.count, created: state.created, modified: state.modified,
            version: state.version, lease: state.lease)
        withUnsafeBytes(of: header) { storage.append(contentsOf: $0) }
        storage.append(contentsOf: state.key)
        storage.append(contentsOf: state.value)
    }

    package mutating func append(_ state: KeyValue) { state.withBorrowed { append($0) } }

    package mutating func append(contentsOf other: KeyValueList) {
        if storage.isEmpty { storage = other.storage } else { storage += other.storage }
        count += other.count
    }

    package func forEachBorrowed(_ body: (BorrowedKeyValue) -> Void) {
        storage.withUnsafeBytes { bytes in
            var offset = 0
            while offset < bytes.count { body(Self.read(bytes, at: &offset)) }
        }
    }

    private static func read(_ bytes: UnsafeRawBufferPointer, at offset: inout Int) -> BorrowedKeyValue {
        let header = bytes.loadUnaligned(fromByteOffset: offset, as: Header.self)
        let key = offset + headerBytes
        let value = key + header.keyBytes
        offset = value + header.valueBytes
        return BorrowedKeyValue(
            key: UnsafeRawBufferPointer(rebasing: bytes[key..<value]),
            value: UnsafeRawBufferPointer(rebasing: bytes[value..<offset]), created: header.created,
            modified: header.modified,
            version: header.version, lease: header.lease)
    }
}

/// Each access copies a key and its value.
extension KeyValueList: Collection, ExpressibleByArrayLiteral {
    package struct Index: Comparable {
        fileprivate var offset: Int

        package static func < (left: Index, right: Index) -> Bool { left.offset < right.offset }
    }

    package init(arrayLiteral states: KeyValue...) { self.init(states) }

    package var startIndex: Index { Index(offset: 0) }
    package var endIndex: Index { Index(offset: storage.count) }

    package func index(after index: Index) -> Index {
        precondition(index < endIndex, "the index is in the list")
        var next = index
        storage.withUnsafeBytes { _ = Self.read($0, at: &next.offset) }
        return next
    }

    package subscript(index: Index) -> KeyValue {
        precondition(index < endIndex, "the index is in the list")
        var offset = index.offset
        return storage.withUnsafeBytes { KeyValue(copying: Self.read($0, at: &offset)) }
    }
}
