import SQLite
import StorageFiles
import V2Store

/// Streams a directory listing directly from the state database, in the order of `KeyTree.get`: each directory before
/// its contents, and siblings in byte order of their names. Hidden nodes and their descendants are skipped.
///
/// Memory use is one row plus one position per directory level, regardless of the size of the tree. Confined to the
/// thread of its reader, which must have a read transaction open.
package final class ListingCursor {
    private struct Level {
        let directory: TreePath
        /// The last child visited; empty if none yet.
        var last: [UInt8] = []
    }

    private let reader: StateReader
    private let rows: Statement
    private let isRecursive: Bool
    private var levels: [Level]
    /// Whether `rows` is positioned in the last level. If not, the query resumes after that level's last child.
    private var isPositioned = false

    init(_ directory: TreePath, recursive: Bool, rows: Statement, reader: StateReader) {
        self.reader = reader
        self.rows = rows
        isRecursive = recursive
        levels = [Level(directory: directory)]
    }

    deinit { rows.reset() }

    /// Nil at the end.
    package func next() throws(StorageError) -> ListedNode? {
        while let level = levels.last {
            if !isPositioned {
                rows.reset()
                try rows.bind(1, text: level.directory.bytes)
                try rows.bind(2, text: level.last)
                isPositioned = true
            }
            guard try rows.step() else {
                levels.removeLast()
                isPositioned = false
                continue
            }
            let name = rows.bytes(StateReader.nodeColumnCount)
            let path = level.directory.child(name)
            if path.isHidden { continue }
            let listed = ListedNode(depth: levels.count, path: path, node: try reader.node(rows))
            if isRecursive, listed.node.isDirectory {
                levels[levels.count - 1].last = name
                levels.append(Level(directory: path))
                isPositioned = false
            }
            return listed
        }
        return nil
    }
}

extension StateReader {
    /// The number of columns in `nodeColumns`; the name follows them.
    static let nodeColumnCount: Int32 = 5

    /// - Precondition: The reader has a read transaction open, so that the cursor sees one snapshot.
    package func makeListingCursor(_ directory: TreePath, recursive: Bool) throws(StorageError) -> ListingCursor {
        let rows = try connection.prepare(
            "SELECT \(nodeColumns), name FROM nodes WHERE parent = ? AND name > ? ORDER BY name")
        return ListingCursor(directory, recursive: recursive, rows: rows, reader: self)
    }
}
