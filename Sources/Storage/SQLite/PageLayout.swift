/// The pages of a database file that belong to no table: the lock-byte page and the pointer map
/// (sqlite.org/fileformat2.html, 1.4 and 1.8). Page numbers count from 1.
package struct PageLayout {
    /// SQLite skips this page, which holds the byte at 1 GiB.
    package let lockPage: Int
    /// A page of the pointer map and the pages that it describes.
    private let groupPages: Int

    package init(pageBytes: Int, hasChecksums: Bool = true) {
        lockPage = (1 << 30) / pageBytes + 1
        groupPages = (pageBytes - (hasChecksums ? PageChecksum.bytes : 0)) / 5 + 1
    }

    /// The page of the pointer map that describes a page after the first. For a page of the map, that is the page
    /// itself.
    package func mapPage(of number: Int) -> Int {
        let first = (number - 2) / groupPages * groupPages + 2
        return first == lockPage ? first + 1 : first
    }

    /// How many of a file's pages are neither in a table nor on the freelist.
    package func specialPages(of pageCount: Int, hasPointerMap: Bool) -> Int {
        let mapPages = hasPointerMap && pageCount > 1 ? (pageCount - 2) / groupPages + 1 : 0
        return mapPages + (pageCount >= lockPage ? 1 : 0)
    }
}
