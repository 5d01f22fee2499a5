/// Writes a bbolt file sequentially, one bucket after another, from pairs supplied in key order.
///
/// Each page is emitted as soon as it is full. Only its first key stays in memory, until the branch pages are built at
/// the end of the bucket.
struct BoltFileWriter {
    fileprivate static let pageBytes = 4096
    /// Two meta pages and an empty freelist page.
    private static let headerPages = 3

    private struct Child {
        var firstKey: [UInt8]
        var page: UInt64
    }

    private var nextPage = UInt64(headerPages)
    private var buckets = Node()
    private var leaf = Node()
    /// The pages of the current bucket that have no parent yet.
    private var children: [Child] = []
    private var output = [UInt8](repeating: 0, count: headerPages * pageBytes)

    var outputBytes: Int { output.count }

    /// Removes and returns the bytes to append to the file next.
    mutating func takeOutput() -> [UInt8] {
        defer { output = [] }
        return output
    }

    /// Appends a pair to the current bucket. The key must be greater than all earlier keys of the bucket.
    mutating func put(_ key: [UInt8], _ value: [UInt8]) {
        if !leaf.fits(for: key.count + value.count) { endLeaf() }
        leaf.add(key, value)
    }

    /// Ends the current bucket. Buckets must be written in name order.
    mutating func endBucket(_ name: String) {
        if !leaf.isEmpty || children.isEmpty { endLeaf() }
        while children.count > 1 {
            let level = children
            children = []
            var branch = Node()
            for (position, child) in level.enumerated() {
                // bbolt panics on a branch with a single child, so the last two children stay together.
                // Keys of half a page or more, such as long user names, continue on overflow pages.
                let childFits =
                    branch.count < 2 || position == level.count - 1
                    || branch.fits(for: child.firstKey.count)
                        && (position != level.count - 2
                            || branch.fits(forBoth: child.firstKey, level[position + 1].firstKey))
                if !childFits {
                    children.append(write(branch, .branch))
                    branch = Node()
                }
                branch.add(child.firstKey, page: child.page)
            }
            children.append(write(branch, .branch))
        }
        // The bucket header: the root page and an unused sequence number.
        let root = children.removeLast().page.littleEndianBytes + UInt64(0).littleEndianBytes
        buckets.add(Array(name.utf8), root, isBucket: true)
    }

    /// - Returns: The last bytes to append, and the header pages that then overwrite the start of the file.
    mutating func finish() -> (end: [UInt8], beginning: [UInt8]) {
        let root = write(buckets, .leaf).page
        var head: [UInt8] = []
        for number in UInt64(0)...1 {
            var meta: [UInt8] = []
            for word in [BoltFile.magic, BoltFile.version, UInt32(Self.pageBytes), 0] { meta += word.littleEndianBytes }
            // The root bucket's page and sequence number, the freelist page, the page count, and the transaction ID
            // that identifies the newer meta page.
            for word in [root, 0, 2, nextPage, number] { meta += word.littleEndianBytes }
            meta += BoltFile.checksum(of: meta[...]).littleEndianBytes
            head += Self.page(number, .meta, count: 0, meta)
        }
        return (takeOutput(), head + Self.page(2, .freeList, count: 0, []))
    }

    private mutating func endLeaf() {
        children.append(write(leaf, .leaf))
        leaf = Node()
    }

    private mutating func write(_ node: Node, _ kind: BoltFile.PageType) -> Child {
        let page = Self.page(nextPage, kind, count: node.count, node.body)
        output += page
        defer { nextPage += UInt64(page.count / Self.pageBytes) }
        return Child(firstKey: node.firstKey, page: nextPage)
    }

    /// Encodes a page. A long body continues on overflow pages.
    private static func page(_ number: UInt64, _ kind: BoltFile.PageType, count: Int, _ body: [UInt8]) -> [UInt8] {
        let pages = (Node.headerBytes + body.count + pageBytes - 1) / pageBytes
        var page =
            number.littleEndianBytes + kind.rawValue.littleEndianBytes + UInt16(count).littleEndianBytes
            + UInt32(pages - 1).littleEndianBytes
        page.reserveCapacity(pages * pageBytes)
        page += body
        page += [UInt8](repeating: 0, count: pages * pageBytes - page.count)
        return page
    }
}

/// The contents of a B+ tree page: fixed-size elements, followed by the keys and values that they point to.
private struct Node {
    private struct Element {
        /// The encoded fields before and after the element's offset to its key.
        var prefix: [UInt8]
        var suffix: [UInt8]
        /// The offset of the key in `data`.
        var start: Int
    }

    static let headerBytes = 16
    private static let elementBytes = 16

    private var elements: [Element] = []
    private var data: [UInt8] = []
    private(set) var firstKey: [UInt8] = []

    var isEmpty: Bool { elements.isEmpty }
    var count: Int { elements.count }

    /// An empty node accepts an element of any size.
    func fits(for bytes: Int) -> Bool {
        isEmpty || Self.headerBytes + (count + 1) * Self.elementBytes + data.count + bytes <= BoltFileWriter.pageBytes
    }

    func fits(forBoth first: [UInt8], _ second: [UInt8]) -> Bool {
        isEmpty || fits(for: first.count + second.count + Self.elementBytes)
    }

    /// Adds a leaf element.
    mutating func add(_ key: [UInt8], _ value: [UInt8], isBucket: Bool = false) {
        add(key, prefix: UInt32(isBucket ? 1 : 0).littleEndianBytes, suffix: UInt32(value.count).littleEndianBytes)
        data += value
    }

    /// Adds a branch element.
    mutating func add(_ key: [UInt8], page: UInt64) { add(key, prefix: [], suffix: page.littleEndianBytes) }

    private mutating func add(_ key: [UInt8], prefix: [UInt8], suffix: [UInt8]) {
        if isEmpty { firstKey = key }
        elements.append(
            Element(prefix: prefix, suffix: UInt32(key.count).littleEndianBytes + suffix, start: data.count))
        data += key
    }

    var body: [UInt8] {
        var body: [UInt8] = []
        body.reserveCapacity(count * Self.elementBytes + data.count)
        for (position, element) in elements.enumerated() {
            body += element.prefix
            body += UInt32((count - position) * Self.elementBytes + element.start).littleEndianBytes
            body += element.suffix
        }
        return body + data
    }
}

extension FixedWidthInteger {
    var littleEndianBytes: [UInt8] { withUnsafeBytes(of: littleEndian) { Array($0) } }
    var bigEndianBytes: [UInt8] { withUnsafeBytes(of: bigEndian) { Array($0) } }
}
