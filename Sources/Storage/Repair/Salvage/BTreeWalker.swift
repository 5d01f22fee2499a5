import MVCC
import SQLite
import StorageFiles

extension SQLValue {
    var integer: Int64? { if case .integer(let number) = self { number } else { nil } }

    var bytes: [UInt8] {
        switch self {
        case .null, .integer: []
        case .text(let bytes), .blob(let bytes): bytes
        }
    }

    fileprivate func precedes(_ other: SQLValue) -> Bool {
        if let integer, let later = other.integer { return integer < later }
        return bytes.compareBytes(to: other.bytes) < 0
    }
}

/// Reads the rows of a table in key order, and steps over pages that are unreadable
/// (sqlite.org/fileformat2.html#b_tree_pages).
final class BTreeWalker {
    /// Receives each row, and nil wherever rows may be missing. An `INTEGER PRIMARY KEY` must be the table's first
    /// column.
    typealias Visitor = ([SQLValue]?) throws(StorageError) -> Void

    private let file: PageFile
    /// Each page belongs to one place, so a second visit means a cycle.
    private var visited: Set<UInt32> = []
    /// SQLite's own limit.
    private static let maxDepth = 20

    var pagesRead: Int { visited.count }

    init(_ file: PageFile) { self.file = file }

    func walk(_ number: UInt32, depth: Int = 0, _ body: Visitor) throws(StorageError) {
        guard depth < BTreeWalker.maxDepth, visited.insert(number).inserted else { return try body(nil) }
        guard let page = BTreePage(file, number) else { return try walkChildren(ofLost: number, depth: depth, body) }
        for cell in page.cells {
            if !page.type.isLeaf { try walk(page.bytes.bigEndian(at: cell, count: 4), depth: depth + 1, body) }
            if page.type.isLeaf || !page.type.hasRowIDs { try body(row(page, cell, isPeeking: false)) }
        }
        if !page.type.isLeaf { try walk(page.lastChild, depth: depth + 1, body) }
    }

    /// The interior pages of a table with row IDs hold no rows, so nothing is lost if all children are found. Without
    /// row IDs, one row lay between each two children.
    private func walkChildren(ofLost parent: UInt32, depth: Int, _ body: Visitor) throws(StorageError) {
        let (numbers, isComplete) = file.children(of: parent)
        let children = numbers.compactMap { number -> (number: UInt32, key: [SQLValue], hasRowIDs: Bool)? in
            guard let page = BTreePage(file, number), let cell = page.cells.first else { return nil }
            var cursor = RecordCursor(page.bytes, at: page.type.isLeaf ? cell : cell + 4)
            if page.type.hasRowIDs, page.type.isLeaf { _ = cursor.varint() }
            let key = page.type.hasRowIDs ? cursor.varint().map { [.integer($0)] } : row(page, cell, isPeeking: true)
            return key.map { (number, Array($0.prefix(3)), page.type.hasRowIDs) }
        }.sorted { $0.key.lexicographicallyPrecedes($1.key) { $0.precedes($1) } }
        let hasAll = isComplete && !children.isEmpty && children.count == numbers.count
        if !hasAll { try body(nil) }
        for child in children {
            try walk(child.number, depth: depth + 1, body)
            if !hasAll || !child.hasRowIDs && child.number != children.last?.number { try body(nil) }
        }
    }

    /// Nil if the cell is malformed or one of its overflow pages is unreadable.
    private func row(_ page: BTreePage, _ cell: Int, isPeeking: Bool) -> [SQLValue]? {
        var cursor = RecordCursor(page.bytes, at: page.type.isLeaf ? cell : cell + 4)
        guard let size = cursor.varint().map(Int.init), size >= 0,
            let rowID = page.type.hasRowIDs ? cursor.varint() : 0,
            var payload = cursor.take(page.type.localBytes(of: size, usableBytes: PageFile.usableBytes))
        else { return nil }
        var next = page.bytes.bigEndian(at: cursor.offset, count: 4)
        var chain: Set<UInt32> = []
        while payload.count < size {
            guard chain.insert(next).inserted, isPeeking || visited.insert(next).inserted,
                let overflow = file.page(next)
            else {
                return nil
            }
            payload += overflow[4..<PageFile.usableBytes].prefix(size - payload.count)
            next = overflow.bigEndian(at: 0, count: 4)
        }
        guard var values = RecordCursor.decode(payload), !values.isEmpty else { return nil }
        if page.type.hasRowIDs, values[0] == .null { values[0] = .integer(rowID) }
        return values
    }
}

private struct BTreePage {
    let bytes: [UInt8]
    let type: BTreePageType
    /// The offsets of the cells, in key order.
    let cells: [Int]
    let lastChild: UInt32

    init?(_ file: PageFile, _ number: UInt32) {
        // Page 1 begins with the file header.
        let start = number == 1 ? 100 : 0
        guard let bytes = file.page(number), let type = BTreePageType(rawValue: bytes[start]) else { return nil }
        self.bytes = bytes
        self.type = type
        let pointers = start + type.headerBytes
        let count = Int(bytes.bigEndian(at: start + 3, count: 2))
        guard pointers + 2 * count <= PageFile.usableBytes else { return nil }
        cells = (0..<count).map { Int(bytes.bigEndian(at: pointers + 2 * $0, count: 2)) }
        lastChild = bytes.bigEndian(at: start + 8, count: 4)
    }
}

/// Decodes SQLite's varints and records (sqlite.org/fileformat2.html#record_format). Reading past the end gives nil.
private struct RecordCursor {
    private let bytes: [UInt8]
    private(set) var offset: Int

    init(_ bytes: [UInt8], at offset: Int) {
        self.bytes = bytes
        self.offset = offset
    }

    mutating func varint() -> Int64? {
        var value: Int64 = 0
        for position in 1...9 where offset < bytes.count {
            let byte = Int64(bytes[offset])
            offset += 1
            value = position == 9 ? value << 8 | byte : value << 7 | byte & 0x7f
            if position == 9 || byte < 0x80 { return value }
        }
        return nil
    }

    mutating func take(_ count: Int) -> [UInt8]? {
        assert(offset >= 0 && count >= 0, "salvage: no number from the file leads backwards")
        guard count <= bytes.count - offset else { return nil }
        offset += count
        return Array(bytes[offset - count..<offset])
    }

    static func decode(_ payload: [UInt8]) -> [SQLValue]? {
        var header = RecordCursor(payload, at: 0)
        guard let end = header.varint().map(Int.init), (0...payload.count).contains(end) else { return nil }
        var body = RecordCursor(payload, at: end)
        var values = [SQLValue]()
        while header.offset < end {
            guard let type = header.varint().map(Int.init), let value = body.value(ofType: type) else { return nil }
            values.append(value)
        }
        return values
    }

    /// No table has floating-point columns.
    private mutating func value(ofType type: Int) -> SQLValue? {
        switch type {
        case 0: .null
        case 1...6:
            take([1, 2, 3, 4, 6, 8][type - 1]).map {
                .integer($0.reduce($0[0] < 0x80 ? 0 : -1) { $0 << 8 | Int64($1) })
            }
        case 8, 9: .integer(Int64(type - 8))
        case 12...: take((type - 12) / 2).map { type.isMultiple(of: 2) ? .blob($0) : .text($0) }
        default: nil
        }
    }
}
