import History
import HistoryStore
import MVCC
import Recovery
import V2Store

/// The present keys of a data directory or a backup, in the types of the models.
struct KeyListing {
    private let view: StoreView
    private let last: UInt64

    init(_ path: String) throws {
        view = try StoreView(path)
        last = try view.index(at: nil, in: .v3)
    }

    /// The v2 index.
    var index: UInt64 { get throws { try view.current().keysIndex } }

    func node(at path: TreePath) throws -> TreeNode? {
        try view.state(of: path.bytes, in: .v2, at: last).map(Self.node)
    }

    func visit(_ path: TreePath, recursive: Bool, hidden: Bool, _ body: (TreePath, TreeNode) -> Void) throws {
        try view.visitTree(path.bytes, at: last, recursive: recursive, hidden: hidden) {
            body(TreePath(clean: $0), Self.node($1))
        }
    }

    func state(of key: [UInt8]) throws -> KeyValue? {
        try view.state(of: key, in: .v3, at: last).map { Self.keyValue(key, $0) }
    }

    func hasKeys(prefix: [UInt8]) throws -> Bool { try view.hasKeys(KeySelection(.v3, prefix: prefix), at: last) }

    func visitKeys(prefix: [UInt8], withValues: Bool, _ body: (KeyValue) -> Void) throws {
        try view.scan(KeySelection(.v3, prefix: prefix), at: last, withValues: withValues) { key, state in
            body(Self.keyValue(key, state))
            return .next
        }
    }

    private static func node(_ state: KeyState) -> TreeNode {
        TreeNode(
            isDirectory: state.isDirectory, value: state.value, created: UInt64(clamping: state.created),
            modified: UInt64(clamping: state.modified), expiration: state.expirationTime)
    }

    private static func keyValue(_ key: [UInt8], _ state: KeyState) -> KeyValue {
        KeyValue(
            key: key, value: state.value, created: state.created, modified: state.modified, version: state.version,
            lease: state.lease)
    }
}
