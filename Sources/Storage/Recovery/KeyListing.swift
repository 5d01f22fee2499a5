import History
import HistoryStore
import MVCC
import V2Store

/// Reads both stores of a `StoreView` at one moment.
package struct KeyListing {
    package let view: StoreView
    private let moment: Moment?

    /// - Parameter moment: Nil for the present.
    package init(_ view: StoreView, at moment: Moment? = nil) { (self.view, self.moment) = (view, moment) }

    /// The present keys of a data directory, a backup or an archive.
    package init(_ path: String) throws(RecoveryError) { self.init(try StoreView(path)) }

    /// The v2 index.
    package var index: UInt64 {
        get throws(RecoveryError) {
            try mappingHistoryErrors { () throws(HistoryError) in
                try view.changes.position(at: view.index(at: moment, in: .v2)).keysIndex
            }
        }
    }

    /// Visits the selected keys in byte order.
    package func scan(_ keys: KeySelection, withValues: Bool = true, _ body: ([UInt8], KeyState) -> ScanStep)
        throws(RecoveryError)
    {
        try mappingHistoryErrors { () throws(HistoryError) in
            try view.scan(keys, at: view.index(at: moment, in: keys.space), withValues: withValues, body)
        }
    }

    private func state(of key: [UInt8], in space: KeySpace) throws(RecoveryError) -> KeyState? {
        try mappingHistoryErrors { () throws(HistoryError) in
            try view.state(of: key, in: space, at: view.index(at: moment, in: space))
        }
    }

    // MARK: v2 store

    /// Returns the v2 node at `path`; nil if it does not exist or is the root.
    package func node(at path: TreePath) throws(RecoveryError) -> TreeNode? {
        try state(of: path.bytes, in: .v2).map(TreeNode.init)
    }

    /// Visits the contents of a v2 directory depth-first, in pre-order, with names in byte order. If `path` is a file, visits
    /// only that file.
    ///
    /// - Parameter hidden: Includes nodes whose name begins with an underscore, and their descendants.
    /// - Throws: `rejected` if `path` does not exist.
    package func visit(
        _ path: TreePath, recursive: Bool, hidden: Bool, _ body: (TreePath, TreeNode) -> Void
    ) throws(RecoveryError) {
        if !path.isRoot {
            guard let node = try node(at: path) else { throw .rejected("\(path.text): key not found") }
            if !node.isDirectory { return body(path, node) }
        }
        let slash = UInt8(ascii: "/")
        var order = PreOrder()
        try scan(KeySelection(.v2, prefix: path.bytes + [slash])) { key, state in
            let names = key[path.bytes.count...].split(separator: slash)
            let firstHidden = hidden ? nil : names.firstIndex { $0.first == UInt8(ascii: "_") }
            if let omitted = recursive ? firstHidden : 0, omitted < names.count - 1 {
                // '0' follows '/' in ASCII.
                return .skip(to: key[..<names[omitted].endIndex] + [UInt8(ascii: "0")])
            }
            if firstHidden == nil { order.add(key, TreeNode(state), body) }
            return .next
        }
        order.flush(body)
    }

    // MARK: MVCC store

    /// Returns the state of a v3 key; nil if it does not exist.
    package func state(of key: [UInt8]) throws(RecoveryError) -> KeyValue? {
        try state(of: key, in: .v3).map { KeyValue(key, $0) }
    }

    /// Returns true if any key begins with `prefix`.
    package func hasKeys(prefix: [UInt8], in space: KeySpace = .v3) throws(RecoveryError) -> Bool {
        try mappingHistoryErrors { () throws(HistoryError) in
            try view.hasKeys(KeySelection(space, prefix: prefix), at: view.index(at: moment, in: space))
        }
    }

    /// Visits the v3 keys that begin with `prefix`, in byte order.
    package func visitKeys(prefix: [UInt8], withValues: Bool, _ body: (KeyValue) -> Void) throws(RecoveryError) {
        try scan(KeySelection(.v3, prefix: prefix), withValues: withValues) { key, state in
            body(KeyValue(key, state))
            return .next
        }
    }
}

/// Turns the byte order of paths into pre-order. They differ only after a directory `/a` that has a sibling such as `/a-b`, which
/// sorts before `/a/c`; the nodes of both are then held back and sorted.
private struct PreOrder {
    private var lastDirectory: [UInt8]?
    /// Nodes before this path are held back.
    private var end: [UInt8] = []
    private var held: [(order: [UInt16], path: TreePath, node: TreeNode)] = []

    mutating func add(_ path: [UInt8], _ node: TreeNode, _ body: (TreePath, TreeNode) -> Void) {
        let slash = UInt8(ascii: "/")
        if let last = lastDirectory, path.count > last.count, path[last.count] < slash, path.starts(with: last) {
            end = last + [slash + 1]
        }
        lastDirectory = nil
        guard path.compareBytes(to: end) >= 0 else {
            return held.append((path.map { $0 == slash ? 0 : UInt16($0) + 1 }, TreePath(clean: path), node))
        }
        flush(body)
        body(TreePath(clean: path), node)
        if node.isDirectory { lastDirectory = path }
    }

    mutating func flush(_ body: (TreePath, TreeNode) -> Void) {
        for item in held.sorted(by: { $0.order.lexicographicallyPrecedes($1.order) }) { body(item.path, item.node) }
        held = []
    }
}

extension TreeNode {
    fileprivate init(_ state: KeyState) {
        self.init(
            isDirectory: state.isDirectory, value: state.value, created: UInt64(clamping: state.created),
            modified: UInt64(clamping: state.modified), expiration: state.expirationTime)
    }
}

extension KeyValue {
    fileprivate init(_ key: [UInt8], _ state: KeyState) {
        self.init(
            key: key, value: state.value, created: state.created, modified: state.modified, version: state.version,
            lease: state.lease)
    }
}
