import DequeModule
import GoCompat

/// HPACK decoder (RFC 7541) for request headers.
struct HeaderDecoder {
    enum HPACKError: Error {
        /// The decoder's state is lost, so no later block can be decoded.
        case malformed
    }

    /// The size limit of the dynamic table. It is HTTP/2's default, so it need not be announced.
    private static let maxTableBytes = 4096

    /// The dynamic table, oldest entry first.
    private var table = Deque<HeaderField>()
    private var bytes = 0
    private var maxBytes = maxTableBytes
    private var text: [UInt8] = []
    /// The fields decoded since `discardFields`, as far as the header list is within `maxListBytes`.
    private(set) var fields: [PlainField] = []
    var maxListBytes = 0

    mutating func discardFields() { fields.removeAll(keepingCapacity: fields.count <= 16) }

    private mutating func add(_ field: HeaderField, to headers: inout RequestHeaders) {
        headers.add(field)
        if headers.bytes <= maxListBytes { fields.append(field.plain) }
    }

    mutating func decode(_ block: Span<UInt8>, into headers: inout RequestHeaders) throws(HPACKError) {
        var offset = 0
        var mayResize = true
        while offset < block.count {
            let byte = block[offset]
            if byte & 0x80 != 0 {
                let field = try field(at: try Self.integer(block, &offset, prefix: 7))
                add(field, to: &headers)
            } else if byte & 0x40 != 0 {
                let field = try literal(block, &offset, prefix: 6)
                insert(field)
                add(field, to: &headers)
            } else if byte & 0x20 != 0 {
                let size = try Self.integer(block, &offset, prefix: 5)
                guard mayResize, size <= Self.maxTableBytes else { throw .malformed }
                maxBytes = size
                evict(until: maxBytes)
                continue
            } else {
                let field = try literal(block, &offset, prefix: 4)
                add(field, to: &headers)
            }
            mayResize = false
        }
        // Long strings are rare and idle connections are many, so do not keep a large buffer.
        if text.capacity > 256 { text = [] }
    }

    private func field(at index: Int) throws(HPACKError) -> HeaderField {
        let staticTable = HeaderField.staticTable
        if index > staticTable.count {
            let tableIndex = table.count - (index - staticTable.count)
            guard tableIndex >= 0 else { throw .malformed }
            return table[tableIndex]
        }
        guard index > 0 else { throw .malformed }
        return staticTable[index - 1]
    }

    private mutating func literal(_ block: Span<UInt8>, _ offset: inout Int, prefix: Int) throws(HPACKError) -> HeaderField {
        let index = try Self.integer(block, &offset, prefix: prefix)
        let name: HeaderField.Name
        let nameBytes: Int
        let nameText: String
        if index == 0 {
            try string(block, &offset)
            (name, nameBytes, nameText) = (HeaderField.Name(text), text.count, String(escapingNonASCII: text))
        } else {
            let indexed = try field(at: index)
            (name, nameBytes, nameText) = (indexed.name, indexed.nameBytes, indexed.plain.name)
        }
        try string(block, &offset)
        return HeaderField(name: name, nameText: nameText, nameBytes: nameBytes, value: text)
    }

    /// Decodes a string literal into `text`.
    private mutating func string(_ block: Span<UInt8>, _ offset: inout Int) throws(HPACKError) {
        guard offset < block.count else { throw .malformed }
        let isHuffmanEncoded = block[offset] & 0x80 != 0
        let count = try Self.integer(block, &offset, prefix: 7)
        guard count <= block.count - offset else { throw .malformed }
        text.removeAll(keepingCapacity: true)
        if isHuffmanEncoded {
            guard Huffman.code.decode(block.extracting(offset..<offset + count), into: &text) else { throw .malformed }
        } else {
            for position in offset..<offset + count { text.append(block[position]) }
        }
        offset += count
    }

    /// Decodes a prefixed integer (RFC 7541 §5.1). Values that need more than 28 bits are rejected.
    private static func integer(_ block: Span<UInt8>, _ offset: inout Int, prefix: Int) throws(HPACKError) -> Int {
        let mask = (1 << prefix) - 1
        var value = Int(block[offset]) & mask
        offset += 1
        if value < mask { return value }
        var shift = 0
        while offset < block.count, shift <= 21 {
            let byte = Int(block[offset])
            offset += 1
            value += (byte & 0x7f) << shift
            if byte & 0x80 == 0 { return value }
            shift += 7
        }
        throw .malformed
    }

    private mutating func insert(_ field: HeaderField) {
        evict(until: maxBytes - field.size)
        guard field.size <= maxBytes else { return }
        table.append(field)
        bytes += field.size
    }

    private mutating func evict(until maxBytes: Int) {
        while bytes > maxBytes, let oldest = table.popFirst() { bytes -= oldest.size }
    }
}
