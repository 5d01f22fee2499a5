import Glibc
import SQLite
import StorageFiles

/// The pages of a state database and its WAL, read without SQLite, which ends a scan at the first bad page. The format
/// is described in sqlite.org/fileformat2.html.
final class PageFile {
    /// SQLite's default, which every state database has.
    static let pageBytes = 4096
    /// A page without its checksum.
    static let usableBytes = pageBytes - 8

    private(set) var pageCount: UInt32
    /// The pages that were needed and could not be read.
    private(set) var corrupt: Set<UInt32> = []
    private let verifiesPages: Bool
    private let database: Int32
    private let wal: Int32
    private let walOffsets: [UInt32: Int]
    /// False if the file may have been truncated.
    private var isPageCountExact: Bool
    private var hasPointerMap = false

    /// A missing file has no pages.
    ///
    /// - Parameter verifiesPages: Whether a page with a wrong checksum counts as unreadable.
    init(_ path: String, verifiesPages: Bool) throws(StorageError) {
        self.verifiesPages = verifiesPages
        for file in [path, path + "-wal"] where FileOperations.kind(file) != nil {
            try FileOperations.requireFile(file, followLinks: true)
            guard access(file, R_OK) == 0 else { throw FileOperations.makeError("cannot read \(file)", errno) }
        }
        let committed = WALFile.committedPages(path + "-wal", pageBytes: PageFile.pageBytes)
        walOffsets = committed?.offsets ?? [:]
        pageCount = committed?.count ?? UInt32(clamping: max(1, (FileOperations.size(path) ?? 0) / PageFile.pageBytes))
        isPageCountExact = committed != nil
        database = open(path, O_RDONLY | O_CLOEXEC)
        wal = open(path + "-wal", O_RDONLY | O_CLOEXEC)
        let header = page(1)
        if committed == nil, let header {
            pageCount = header.bigEndian(at: 28, count: 4)
            isPageCountExact = true
        }
        // Bounds the search of the pointer map if the stated size is false.
        let available = UInt32(clamping: (FileOperations.size(path) ?? 0) / PageFile.pageBytes + walOffsets.count + 1)
        if pageCount > available {
            pageCount = max(available, min(pageCount, walOffsets.keys.max() ?? 0))
            isPageCountExact = false
        }
        hasPointerMap = header.map { $0.bigEndian(at: 52, count: 4) != 0 } ?? (page(2)?.first == PointerType.root)
    }

    deinit { for descriptor in [database, wal] where descriptor >= 0 { close(descriptor) } }

    /// Nil if the page is missing, unreadable or has a wrong checksum.
    func page(_ number: UInt32) -> [UInt8]? {
        var page = [UInt8](repeating: 0, count: PageFile.pageBytes)
        if number > 0, number <= pageCount {
            if let offset = walOffsets[number] {
                // The checksum of the frame has been verified. The WAL of a file that is not sealed has no page
                // checksums.
                if pread(wal, &page, page.count, off_t(offset)) == PageFile.pageBytes { return page }
            } else if pread(database, &page, page.count, off_t(number - 1) * off_t(PageFile.pageBytes))
                == PageFile.pageBytes,
                !verifiesPages || page.withUnsafeBytes({ PageChecksum.isValid($0, number: number) })
            {
                return page
            }
        }
        corrupt.insert(number)
        return nil
    }

    /// The children of a B-tree page according to the pointer map (section 1.8 of the format), in no particular order.
    ///
    /// Searching the file for leaves instead would be wrong: a free page keeps its old rows and its valid checksum.
    func children(of parent: UInt32) -> (pages: [UInt32], isComplete: Bool) {
        (pointerMap.children[parent] ?? [], pointerMap.isComplete)
    }

    private enum PointerType {
        static let root: UInt8 = 1
        static let child: UInt8 = 5
    }

    private lazy var pointerMap: (children: [UInt32: [UInt32]], isComplete: Bool) = {
        guard hasPointerMap else { return ([:], false) }
        let entries = PageFile.usableBytes / 5
        let layout = PageLayout(pageBytes: PageFile.pageBytes)
        var children = [UInt32: [UInt32]]()
        var isComplete = isPageCountExact
        for start in stride(from: 2, to: Int(pageCount), by: entries + 1) {
            let number = layout.mapPage(of: start)
            assert(
                number == start || number == start + 1, "salvage: only the lock page moves a page of the pointer map")
            guard let map = page(UInt32(number)) else {
                isComplete = false
                continue
            }
            for child in stride(from: number + 1, through: min(start + entries, Int(pageCount)), by: 1) {
                let offset = 5 * (child - number - 1)
                if map[offset] == PointerType.child {
                    children[map.bigEndian(at: offset + 1, count: 4), default: []].append(UInt32(child))
                }
            }
        }
        return (children, isComplete)
    }()
}
