import APICommon
import MVCC
import NIOCore

/// Encodes a `RangeResponse`, or the `TxnResponse` of a read, page by page.
struct ReadEncoder {
    private(set) var body = ByteBuffer()
    private let header: V3Header
    /// The starts of the nested messages that are open.
    private var starts: [Int] = []
    private var isInRange = false

    init(_ header: V3Header) { self.header = header }

    mutating func write(_ page: ReadPage) throws(V3Error) {
        body.reserveCapacity(minimumWritableBytes: page.encodedBytes)
        for piece in page.pieces {
            switch piece {
            case .beginTxn(let succeeded):
                beginOperation(field: Field.ResponseOp.txn, V3Header())
                body.writeField(Field.TxnResponse.succeeded, succeeded)
            case .range(let found, let isLast):
                if !isInRange { beginOperation(field: Field.ResponseOp.range, .inner(header.revision)) }
                isInRange = !isLast
                body.writeRange(found, isLast: isLast)
                guard body.readableBytes <= Int32.max else { throw .responseTooLarge }
                if isLast { endOperation() }
            case .endTxn: endOperation()
            case .restart: break
            }
        }
    }

    /// - Parameter field: The number in `ResponseOp`.
    private mutating func beginOperation(field: UInt8, _ nestedHeader: V3Header) {
        guard body.readableBytes > 0 else { return body.writeHeader(header) }
        starts += [body.beginMessage(Field.TxnResponse.responses), body.beginMessage(field)]
        body.writeHeader(nestedHeader)
    }

    private mutating func endOperation() {
        for _ in 1...2 { if let start = starts.popLast() { body.endMessage(at: start) } }
    }
}

extension ReadPage {
    /// A key has less overhead in protobuf than in the page.
    static let bytesSavedPerKey = 96

    /// About the size in protobuf. A buffer rounds its capacity up to a power of two, so a generous estimate can double
    /// it.
    var encodedBytes: Int {
        var size = bytes + 64
        for case .range(let found, _) in pieces { size -= Self.bytesSavedPerKey * found.keyValues.count }
        return size
    }
}

extension ByteBuffer {
    private static let lengthBytes = 5

    /// Begins a nested message whose length is not known yet. Returns the offset of its contents, for `endMessage`.
    mutating func beginMessage(_ field: UInt8) -> Int {
        writeInteger(field << 3 | 2)
        writeRepeatingByte(0, count: Self.lengthBytes)
        return writerIndex
    }

    /// Fills in the length as a padded varint, which protobuf's parsers accept, so that the contents need not be moved.
    mutating func endMessage(at start: Int) {
        for position in 0..<Self.lengthBytes {
            let bits = UInt8(truncatingIfNeeded: (writerIndex - start) >> (7 * position))
            setInteger(position + 1 < Self.lengthBytes ? bits | 0x80 : bits, at: start - Self.lengthBytes + position)
        }
    }
}
