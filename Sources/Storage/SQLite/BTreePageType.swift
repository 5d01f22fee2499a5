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
}
