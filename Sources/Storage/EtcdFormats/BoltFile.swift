import StorageFiles

/// A reader for bbolt, the database format of etcd's v3 store: buckets of key-value pairs in B+ trees.
///
/// bbolt has no page checksums, so page contents are untrusted. Every offset is bounds-checked. A tree that has more
/// pages than the file, or is deeper than any real tree, is reported as corrupt.
package final class BoltFile {
    private let file: InputFile
    private let pageBytes: Int
    /// The page of the root bucket, which contains all other buckets.
    private let root: UInt64
    private let transaction: UInt64
    private var pageCount: Int { file.bytes / pageBytes }
    package var path: String { file.path }

    static let magic: UInt32 = 0xed0c_daed
    static let version: UInt32 = 2
    /// The size up to the high-water mark, including freed pages.
    package let bytesInUse: Int

    /// Returns true if one of the meta pages has bbolt's magic number.
    package static func isBoltFile(_ path: String) -> Bool {
        guard let file = try? InputFile(path), let bytes = try? file.read(at: 0, count: 24) else { return false }
        if bytes[...].littleEndian(at: 16) == magic { return true }
        guard !bytes.starts(with: "SQLite".utf8), let second = try? file.read(at: 4096, count: 24) else { return false }
        return second[...].littleEndian(at: 16) == magic
    }

    /// Opens the file. Throws if a running etcd holds its lock.
    ///
    /// - Parameter locks: If false, etcd may be running, and what was read is valid only if `isCurrent` holds
    ///   afterwards.
    package init(_ path: String, locks: Bool = true) throws(StorageError) {
        file = try InputFile(path)
        guard !locks || file.lock() else {
            throw .rejected(
                "etcd is running on \(path); stop it first, or take a snapshot with `etcdctl snapshot save`")
        }
        // bbolt writes two meta pages alternately, so a torn write corrupts only one. The offset of the second depends
        // on the page size.
        let offsets = [0] + (9...16).map { 1 << $0 }
        var metas: [Meta] = []
        for offset in offsets where offset + Meta.bytes <= file.bytes {
            guard let meta = Meta(try file.read(at: offset, count: Meta.bytes)[...]),
                offset == 0 || offset == meta.pageBytes
            else { continue }
            metas.append(meta)
        }
        guard let newest = metas.max(by: { $0.transaction < $1.transaction }) else {
            throw .corrupted(file: path, location: "both meta pages", reason: "neither is valid")
        }
        pageBytes = newest.pageBytes
        root = newest.root
        transaction = newest.transaction
        bytesInUse = min(Int(clamping: newest.pages), file.bytes / pageBytes) * pageBytes
    }

    /// Whether nothing was committed since the file was opened. bbolt never overwrites a page of its latest commit.
    var isCurrent: Bool {
        (try? BoltFile(path, locks: false)).map { $0.transaction == transaction && $0.file.bytes == file.bytes }
            ?? false
    }

    private struct Meta {
        static let bytes = 80
        let pageBytes: Int
        let root: UInt64
        let pages: UInt64
        let transaction: UInt64

        init?(_ page: ArraySlice<UInt8>) {
            let body = page.dropFirst(16)
            guard body.littleEndian(at: 0) == magic, body.littleEndian(at: 4) == version,
                let size: UInt32 = body.littleEndian(at: 8),
                let root: UInt64 = body.littleEndian(at: 16), let pages: UInt64 = body.littleEndian(at: 40),
                let transaction: UInt64 = body.littleEndian(at: 48),
                body.littleEndian(at: 56) == BoltFile.checksum(of: body.prefix(56)),
                512...65536 ~= size
            else { return nil }
            pageBytes = Int(size)
            self.root = root
            self.pages = pages
            self.transaction = transaction
        }
    }

    /// The FNV-1a checksum of a meta page.
    static func checksum(of bytes: ArraySlice<UInt8>) -> UInt64 {
        bytes.reduce(0xcbf2_9ce4_8422_2325) { ($0 ^ UInt64($1)) &* 0x100_0000_01b3 }
    }

    /// Returns the bucket names in order.
    func buckets() throws(StorageError) -> [String] {
        var pairs = Cursor(file: self, try page(root))
        var names: [String] = []
        while let pair = try pairs.next() {
            if pair.isBucket { names.append(String(decoding: pair.key, as: UTF8.self)) }
        }
        return names
    }

    /// Returns a cursor over a bucket in key order. The cursor is empty if the bucket does not exist.
    package func pairs(in bucket: String) throws(StorageError) -> Cursor {
        var buckets = Cursor(file: self, try page(root))
        while let pair = try buckets.next() {
            guard pair.isBucket, pair.key.elementsEqual(bucket.utf8) else { continue }
            // The value is the root page and a sequence number that etcd does not use. A small bucket has root 0 and
            // follows inline.
            guard let root: UInt64 = pair.value.littleEndian(at: 0) else {
                throw corruption("bucket \(bucket)", "the root page number is missing")
            }
            return Cursor(file: self, root == 0 ? try Page(pair.value.dropFirst(16), self) : try page(root))
        }
        return Cursor(file: self, nil)
    }

    /// Returns the value of `key`, found by a linear scan of the bucket.
    package func value(of key: String, in bucket: String) throws(StorageError) -> ArraySlice<UInt8>? {
        var pairs = try pairs(in: bucket)
        while let pair = try pairs.next() { if pair.key.elementsEqual(key.utf8) { return pair.value } }
        return nil
    }

    private func corruption(_ location: String, _ reason: String) -> StorageError {
        .corrupted(file: file.path, location: location, reason: reason)
    }

    private func page(_ number: UInt64) throws(StorageError) -> Page {
        guard number > 1, number < UInt64(pageCount) else {
            throw corruption("page \(number)", "the page number is out of range")
        }
        let offset = Int(number) * pageBytes
        var bytes = try file.read(at: offset, count: pageBytes)
        let overflow = Int(bytes[...].littleEndian(at: 12, as: UInt32.self) ?? 0)
        if overflow > 0 {
            guard overflow < pageCount - Int(number) else {
                throw corruption("page \(number)", "its overflow pages extend past the end of the file")
            }
            bytes = try file.read(at: offset, count: (overflow + 1) * pageBytes)
        }
        return try Page(bytes[...], self)
    }

    /// The values of a page's `flags`.
    enum PageType: UInt16 {
        case branch = 1
        case leaf = 2
        case meta = 4
        case freeList = 16
    }

    fileprivate struct Page {
        let bytes: ArraySlice<UInt8>
        let isLeaf: Bool
        let count: Int

        init(_ bytes: ArraySlice<UInt8>, _ file: BoltFile) throws(StorageError) {
            guard let flags: UInt16 = bytes.littleEndian(at: 8), let count: UInt16 = bytes.littleEndian(at: 10),
                let type = PageType(rawValue: flags), type == .branch || type == .leaf
            else {
                throw file.corruption(
                    "page \(bytes.littleEndian(at: 0, as: UInt64.self) ?? 0)", "not a branch or leaf page")
            }
            self.bytes = bytes
            isLeaf = type == .leaf
            self.count = Int(count)
        }

        /// Returns an element's key or value. `start` is relative to the 16-byte element. Returns nil if the range is
        /// out of bounds.
        func slice(_ element: Int, _ start: UInt32?, _ length: UInt32?, after skipped: UInt32 = 0) -> ArraySlice<UInt8>?
        {
            guard let start, let length else { return nil }
            let begin = 16 + element * 16 + Int(start) + Int(skipped)
            guard begin + Int(length) <= bytes.count else { return nil }
            return bytes[(bytes.startIndex + begin)..<(bytes.startIndex + begin + Int(length))]
        }

        func word(_ element: Int, _ number: Int) -> UInt32? { bytes.littleEndian(at: 16 + element * 16 + number * 4) }
    }

    package struct Pair {
        package let key: ArraySlice<UInt8>
        package let value: ArraySlice<UInt8>
        fileprivate let isBucket: Bool
    }

    /// Iterates over the pairs of a bucket in key order.
    package struct Cursor {
        private let file: BoltFile
        /// The pages from the root to the current position, each with the index of its next element.
        private var stack: [(page: Page, next: Int)] = []
        private var pagesLeft: Int
        private static let maxDepth = 64

        fileprivate init(file: BoltFile, _ root: Page?) {
            self.file = file
            pagesLeft = file.pageCount
            if let root { stack.append((root, 0)) }
        }

        /// Moves a new cursor past all keys up to and including `key`.
        mutating func skip(through key: ArraySlice<UInt8>) throws(StorageError) {
            while let page = stack.last?.page {
                // A leaf element has its flags before the position of its key.
                let word = page.isLeaf ? 1 : 0
                let passed = (0..<page.count).prefix { element in
                    page.slice(element, page.word(element, word), page.word(element, word + 1))
                        .map { !key.lexicographicallyPrecedes($0) } ?? false
                }.count
                stack[stack.count - 1].next = passed
                if page.isLeaf || passed == 0 { return }
                try descend(from: page, passed - 1)
            }
        }

        package mutating func next() throws(StorageError) -> Pair? {
            while let (page, element) = stack.last {
                guard element < page.count else {
                    stack.removeLast()
                    continue
                }
                stack[stack.count - 1].next += 1
                if page.isLeaf {
                    let flags = page.word(element, 0)
                    let keyBytes = page.word(element, 2)
                    guard let key = page.slice(element, page.word(element, 1), keyBytes),
                        let value = page.slice(
                            element, page.word(element, 1), page.word(element, 3), after: keyBytes ?? 0)
                    else { throw file.corruption("a leaf element", "it lies outside its page") }
                    return Pair(key: key, value: value, isBucket: flags == 1)
                }
                try descend(from: page, element)
            }
            return nil
        }

        private mutating func descend(from page: Page, _ element: Int) throws(StorageError) {
            pagesLeft -= 1
            guard let child: UInt64 = page.bytes.littleEndian(at: 16 + element * 16 + 8), pagesLeft > 0,
                stack.count < Self.maxDepth
            else {
                throw file.corruption("a branch page", "the page references form a cycle")
            }
            stack.append((try file.page(child), 0))
        }
    }
}
