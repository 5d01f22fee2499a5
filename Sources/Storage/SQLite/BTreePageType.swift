/// The first byte of a B-tree page's header (sqlite.org/fileformat2.html, 1.6).
package enum BTreePageType: UInt8 {
    case indexInterior = 2
    case tableInterior = 5
    case indexLeaf = 10
    case tableLeaf = 13

    package var isLeaf: Bool { self == .indexLeaf || self == .tableLeaf }
    /// False in an index or a `WITHOUT ROWID` table.
    package var hasRowIDs: Bool { self == .tableInterior || self == .tableLeaf }
    package var headerBytes: Int { isLeaf ? 8 : 12 }

    /// The part of a payload that is stored in the cell rather than in overflow pages.
    package func localBytes(of size: Int, usableBytes usable: Int) -> Int {
        let most = self == .tableLeaf ? usable - 35 : (usable - 12) * 64 / 255 - 23
        let least = (usable - 12) * 32 / 255 - 23
        guard size > most else { return size }
        let fitting = least + (size - least) % (usable - 4)
        return fitting <= most ? fitting : least
    }
}
