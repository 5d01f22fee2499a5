import History
import MVCC
import SQLite
import StorageFiles
import V2Store

/// Keys of one store in byte order. A key without a state does not exist.
package struct KeyPage {
    package var keys: [(key: [UInt8], state: KeyState?)] = []
    /// The key at which the next page starts; nil on the last page.
    package var next: [UInt8]?
    private var bytes = 0

    package init(keys: [(key: [UInt8], state: KeyState?)] = [], next: [UInt8]? = nil) {
        self.keys = keys
        self.next = next
    }

    /// Returns false if the page is full, so that the key starts the next one.
    fileprivate mutating func add(_ key: [UInt8], _ state: KeyState, _ limit: PageLimit) -> Bool {
        guard keys.isEmpty || keys.count < limit.items && bytes < limit.bytes else {
            next = key
            return false
        }
        keys.append((key, state))
        bytes += key.count + state.value.count
        return true
    }
}

extension StateReader {
    /// The first page of the selected keys. Without `withValues`, values may be empty.
    package func keys(of selection: KeySelection, withValues: Bool, limit: PageLimit) throws(StorageError) -> KeyPage {
        var page = KeyPage()
        if selection.range.isEmpty { return page }
        switch selection.space {
        case .v2:
            let offset = try connection.integer("SELECT ttl_clock_offset FROM state") ?? 0
            let cursor = try PathCursor(self, from: selection.range.start)
            while let (path, node) = try cursor.next(), selection.range.contains(path) {
                if selection.contains(path), !page.add(path, KeyState(node).with(ttlClockOffset: offset), limit) {
                    break
                }
            }
        case .v3:
            let cursor = try mvcc.makeCursor(selection.range, withValues: withValues, withDeleted: false)
            defer { cursor.stop() }
            while let state = try cursor.next()?.known.state, page.add(state.key, KeyState(state), limit) {}
        }
        return page
    }

    /// The same for a client with permissions. It scans only the permitted ranges, and `next` reveals no other key.
    package func keys(of selection: KeySelection, where isVisible: (([UInt8]) -> Bool)?, limit: PageLimit)
        throws(StorageError) -> KeyPage
    {
        var page: KeyPage = KeyPage()
        for range in selection.rangesToScan {
            var part: KeySelection = selection
            part.range = range
            var start: [UInt8]? = range.start
            while let key = start {
                let read: KeyPage = try keys(of: part.resuming(at: key), withValues: true, limit: limit)
                for case (let key, let state?) in read.keys where isVisible?(key) ?? true {
                    guard page.add(key, state, limit) else { return page }
                }
                start = read.next
            }
        }
        return page
    }

    /// The number of selected keys, for a bar of progress. For v2, that of all nodes in their range.
    package func count(of selection: KeySelection) throws(StorageError) -> Int64 {
        guard selection.space == .v2 else { return try mvcc.count(selection.range) }
        let rows: Statement = try connection.prepare("SELECT count(*) FROM nodes WHERE parent >= ? AND parent < ?")
        try rows.bind(1, text: selection.range.start)
        try rows.bind(2, text: selection.range.rangeEnd)
        return try rows.firstInteger() ?? 0
    }
}

/// Reads v2 nodes in the byte order of their whole paths.
///
/// The table is ordered by parent and name, which differs: `/a-b` lies between `/a` and `/a/b`. The cursor therefore
/// merges the directories that it has entered and not finished.
private final class PathCursor {
    private typealias Head = (directory: [UInt8], path: [UInt8], node: TreeNode)
    private static let slash = UInt8(ascii: "/")

    private let reader: StateReader
    private let selectChild: Statement
    /// The next child of each of those directories.
    private var heads: [Head] = []

    init(_ reader: StateReader, from start: [UInt8]) throws(StorageError) {
        self.reader = reader
        selectChild = try reader.connection.prepare(
            "SELECT \(reader.nodeColumns), name FROM nodes WHERE parent = ? AND name >= ? ORDER BY name LIMIT 1")
        if start.isEmpty { try enter([], from: []) }
        // Directories that are prefixes of `start` sort before it, but may have children that do not. A client chooses
        // `start`, so the search skips all prefixes that no parent has.
        let selectParent: Statement = try reader.connection.prepare(
            "SELECT parent FROM nodes WHERE parent >= ? ORDER BY parent LIMIT 1")
        var length: Int = 0
        while length < start.count {
            try selectParent.bind(1, text: start[..<length])
            guard let parent = try selectParent.mapRows({ $0.bytes(0) }).first, parent.compareBytes(to: start) < 0
            else { break }
            let end: Int = zip(parent, start).prefix { $0 == $1 }.count
            if end == parent.count, start[end] <= Self.slash {
                try enter(parent, from: start[end] == Self.slash ? Array(start[(end + 1)...]) : [])
            }
            length = max(length, end) + 1
        }
    }

    func next() throws(StorageError) -> (path: [UInt8], node: TreeNode)? {
        guard let first = heads.indices.min(by: { heads[$0].path.compareBytes(to: heads[$1].path) < 0 }) else {
            return nil
        }
        let head = heads.remove(at: first)
        try enter(head.directory, from: head.path[(head.directory.count + 1)...] + [0])
        if head.node.isDirectory { try enter(head.path, from: []) }
        return (head.path, head.node)
    }

    private func enter(_ directory: [UInt8], from name: [UInt8]) throws(StorageError) {
        try selectChild.bind(1, text: directory)
        try selectChild.bind(2, text: name)
        defer { selectChild.reset() }
        guard try selectChild.step() else { return }
        let found = selectChild.bytes(StateReader.nodeColumnCount)
        // A corrupt B-tree could otherwise make the cursor go round in circles.
        guard found.compareBytes(to: name) >= 0 else {
            throw .corrupted(file: reader.connection.path, location: "table nodes", reason: "rows are out of order")
        }
        heads.append((directory, directory + [Self.slash] + found, try reader.node(selectChild)))
    }
}
