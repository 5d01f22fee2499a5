import Glibc
import SQLite
import StorageFiles

/// Reads the pages of a database with a pointer map, verifies their checksums, and zeroes the space that is not in use,
/// where SQLite leaves deleted rows. Only fragments of up to three bytes between cells remain. Each page gets a valid
/// checksum.
///
/// Section numbers refer to sqlite.org/fileformat2.html.
package final class CleanPages {
    package let pageBytes: Int
    package let pageCount: Int
    private let connection: Connection
    private let layout: PageLayout
    /// A page without its checksum.
    private let usableBytes: Int
    private let zeros: [UInt8]
    /// One bit for each page on the freelist.
    private var free: [UInt64]
    private var freelistTrunks: Set<Int> = []
    /// Recently used pages of the pointer map.
    private var maps: [Int: [UInt8]] = [:]

    private typealias Page = UnsafeRawBufferPointer

    /// The page types of the pointer map (1.8).
    private enum Kind: UInt8 {
        case root = 1
        case free, firstOverflow, laterOverflow, child
    }

    /// - Parameter connection: Has the `overlay` profile or an empty WAL, and makes no more changes.
    package init(_ connection: Connection) throws(StorageError) {
        self.connection = connection
        pageBytes = try connection.pageBytes()
        pageCount = try connection.pageCount()
        layout = PageLayout(pageBytes: pageBytes)
        usableBytes = pageBytes - PageChecksum.bytes
        zeros = [UInt8](repeating: 0, count: pageBytes)
        free = [UInt64](repeating: 0, count: pageCount / 64 + 1)
        try readFreelist()
    }

    /// - Parameter numbers: Page numbers count from 1.
    package func read(_ numbers: Range<Int>) throws(StorageError) -> [UInt8] {
        var pages = try readStored(numbers)
        try pages.withUnsafeMutableBufferPointer { (buffer) throws(StorageError) in
            for (number, start) in zip(numbers, stride(from: 0, to: buffer.count, by: pageBytes)) {
                let page = UnsafeMutableRawBufferPointer(.init(rebasing: buffer[start..<start + pageBytes]))
                if try zeroUnusedBytes(of: page, number) || isUnused(number) {
                    PageChecksum.set(page, number: UInt32(number))
                }
            }
        }
        return pages
    }

    /// The cleaned page; nil if the stored one is clean already.
    func replacement(for number: Int) throws(StorageError) -> [UInt8]? {
        var page = try readStored(number..<number + 1)
        let hasChanged = try page.withUnsafeMutableBufferPointer { (buffer) throws(StorageError) in
            try zeroUnusedBytes(of: UnsafeMutableRawBufferPointer(buffer), number)
        }
        guard hasChanged else { return nil }
        page.withUnsafeMutableBytes { PageChecksum.set($0, number: UInt32(number)) }
        return page
    }

    /// Returns whether the page has changed, and so needs a new checksum.
    private func zeroUnusedBytes(of page: UnsafeMutableRawBufferPointer, _ number: Int) throws(StorageError) -> Bool {
        var hasChanged = false
        for range in try unusedRanges(of: Page(page), number) {
            guard let start = page.baseAddress.map({ $0 + range.lowerBound }), memcmp(start, zeros, range.count) != 0
            else { continue }
            memset(start, 0, range.count)
            hasChanged = true
        }
        return hasChanged
    }

    /// Whether this is the lock-byte page (1.4) or a leaf of the freelist. Those may never have been written, and then
    /// have no checksum.
    private func isUnused(_ number: Int) -> Bool {
        number == layout.lockPage || isFree(number) && !freelistTrunks.contains(number)
    }

    private func unusedRanges(of page: Page, _ number: Int) throws(StorageError) -> [Range<Int>] {
        if number == layout.lockPage { return [0..<usableBytes] }
        if number > 1, number == layout.mapPage(of: number) {
            try verify(page, number)
            return []
        }
        let kind = number == 1 ? .root : try entry(of: number).kind
        guard (kind == .free) == isFree(number) else {
            throw corruption(number, "the freelist and the pointer map disagree")
        }
        if isUnused(number) { return [0..<usableBytes] }
        try verify(page, number)
        switch kind {
        case .free:
            // Checked before, but the page may have been reused since if the file was thawed.
            let end = 8 + 4 * page.number(at: 4, bytes: 4)
            guard end <= usableBytes else { throw corruption(number, "the freelist is invalid") }
            return [end..<usableBytes]
        case .root, .child: return try unusedRanges(ofBTree: page, number)
        case .firstOverflow, .laterOverflow:
            return page.number(at: 0, bytes: 4) != 0
                ? [] : [4 + (try payloadBytes(onLastOverflow: number))..<usableBytes]
        }
    }

    // MARK: B-tree pages (1.6) and overflow pages (1.7)

    private struct Header {
        let type: BTreePageType
        let firstFreeblock: Int
        let contentStart: Int
        let cellPointers: Range<Int>
    }

    private func header(of page: some PageBytes, _ number: Int) throws(StorageError) -> Header {
        let start = number == 1 ? 100 : 0
        guard let type = BTreePageType(rawValue: page[start]) else { throw corruption(number, "its header is invalid") }
        let content = page.number(at: start + 5, bytes: 2)
        let pointers = start + type.headerBytes
        let header = Header(
            type: type, firstFreeblock: page.number(at: start + 1, bytes: 2),
            contentStart: content == 0 ? 65536 : content,
            cellPointers: pointers..<pointers + 2 * page.number(at: start + 3, bytes: 2))
        guard header.cellPointers.upperBound <= header.contentStart, header.contentStart <= usableBytes else {
            throw corruption(number, "its header is invalid")
        }
        return header
    }

    private func unusedRanges(ofBTree page: Page, _ number: Int) throws(StorageError) -> [Range<Int>] {
        let header = try header(of: page, number)
        var ranges = [header.cellPointers.upperBound..<header.contentStart]
        var block = header.firstFreeblock
        var end = header.contentStart
        while block != 0 {
            let size = page.number(at: block + 2, bytes: 2)
            guard block >= end, size >= 4, block + size <= usableBytes else {
                throw corruption(number, "a freeblock is invalid")
            }
            end = block + size
            ranges.append(block + 4..<end)
            block = page.number(at: block, bytes: 2)
        }
        return ranges
    }

    /// Only the cell that owns a chain of overflow pages tells how much of the last one is in use.
    private func payloadBytes(onLastOverflow last: Int) throws(StorageError) -> Int {
        var first = last
        var link = try entry(of: last)
        var earlierPages = 0
        while link.kind == .laterOverflow, earlierPages < pageCount {
            first = link.parent
            link = try entry(of: link.parent)
            earlierPages = earlierPages + 1
        }
        let owner = try verifiedPage(link.parent)
        let header = try header(of: owner, link.parent)
        for pointer in stride(from: header.cellPointers.lowerBound, to: header.cellPointers.upperBound, by: 2) {
            var offset = owner.number(at: pointer, bytes: 2) + (header.type == .indexInterior ? 4 : 0)
            let size = owner.varint(at: &offset)
            let local = header.type.localBytes(of: size, usableBytes: usableBytes)
            guard local < size else { continue }
            if header.type == .tableLeaf { _ = owner.varint(at: &offset) }
            let rest = size - local - earlierPages * (usableBytes - 4)
            if owner.number(at: offset + local, bytes: 4) == first, (1...usableBytes - 4).contains(rest) { return rest }
        }
        throw corruption(last, "no row refers to this overflow page")
    }

    // MARK: The freelist (1.5) and the pointer map (1.8)

    private func readFreelist() throws(StorageError) {
        var trunk = try verifiedPage(1).number(at: 32, bytes: 4)
        while trunk != 0 {
            let page = try verifiedPage(trunk)
            let end = 8 + 4 * page.number(at: 4, bytes: 4)
            guard freelistTrunks.insert(trunk).inserted, end <= usableBytes else {
                throw corruption(trunk, "the freelist is invalid")
            }
            for number in [trunk] + stride(from: 8, to: end, by: 4).map({ page.number(at: $0, bytes: 4) }) {
                guard number <= pageCount else { throw corruption(trunk, "the freelist is invalid") }
                free[number / 64] |= 1 << UInt64(number % 64)
            }
            trunk = page.number(at: 0, bytes: 4)
        }
    }

    private func isFree(_ number: Int) -> Bool { free[number / 64] & 1 << UInt64(number % 64) != 0 }

    private func entry(of number: Int) throws(StorageError) -> (kind: Kind, parent: Int) {
        let mapNumber = layout.mapPage(of: number)
        guard number > mapNumber else { throw corruption(mapNumber, "the pointer map is invalid") }
        if maps.count > 64 { maps.removeAll() }
        let map = if let cached = maps[mapNumber] { cached } else { try verifiedPage(mapNumber) }
        maps[mapNumber] = map
        let offset = 5 * (number - mapNumber - 1)
        guard let kind = Kind(rawValue: map[offset]) else { throw corruption(mapNumber, "the pointer map is invalid") }
        return (kind, map.number(at: offset + 1, bytes: 4))
    }

    // MARK: Reading

    private func readStored(_ numbers: Range<Int>) throws(StorageError) -> [UInt8] {
        try connection.readMainFile(at: (numbers.lowerBound - 1) * pageBytes, count: numbers.count * pageBytes)
    }

    private func verifiedPage(_ number: Int) throws(StorageError) -> [UInt8] {
        guard number >= 1, number <= pageCount else {
            throw corruption(number, "a page refers to it, but it does not exist")
        }
        let page = try readStored(number..<number + 1)
        try page.withUnsafeBufferPointer { (bytes) throws(StorageError) in try verify(Page(bytes), number) }
        return page
    }

    private func verify(_ page: Page, _ number: Int) throws(StorageError) {
        guard PageChecksum.isValid(page, number: UInt32(number)) else {
            throw corruption(number, "its checksum is wrong")
        }
    }

    private func corruption(_ number: Int, _ reason: String) -> StorageError {
        .corrupted(file: connection.path, location: "page \(number)", reason: reason)
    }
}

/// A page in an array of its own, or within a larger buffer.
private protocol PageBytes: RandomAccessCollection<UInt8> where Index == Int {}
extension [UInt8]: PageBytes {}
extension UnsafeRawBufferPointer: PageBytes {}

extension PageBytes {
    /// A big-endian number; 0 if it extends past the end.
    fileprivate func number(at offset: Int, bytes: Int) -> Int {
        offset + bytes <= count ? self[offset..<offset + bytes].reduce(0) { $0 << 8 | Int($1) } : 0
    }

    /// Reads a varint and advances `offset`. The end of the page ends it too.
    fileprivate func varint(at offset: inout Int) -> Int {
        var value = 0
        for position in 1...9 where offset < count {
            let byte = Int(self[offset])
            offset += 1
            value = position == 9 ? value << 8 | byte : value << 7 | byte & 0x7f
            if byte < 0x80 { break }
        }
        return value
    }

}

extension [UInt8] {
    /// An unsigned number of up to four bytes; 0 if it extends past the end.
    package func bigEndian(at offset: Int, count: Int) -> UInt32 {
        UInt32(truncatingIfNeeded: number(at: offset, bytes: count))
    }
}
