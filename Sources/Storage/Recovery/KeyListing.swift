import MVCC
import Storage
import V2Store

/// Reads both stores of a data directory or a backup, after applying the entries that are known to be committed.
package final class KeyListing {
    private let stateMachine: StateMachine
    /// Nil for a backup.
    private let reader: DirectoryReader?

    /// - Parameter path: A data directory or a backup. A backup is fully verified first.
    package init(_ path: String, progress: ProgressReport? = nil) throws(RecoveryError) {
        guard FileOperations.isDirectory(path) else {
            _ = try Backup.inspect(of: path)
            self.reader = nil
            stateMachine = try mappingStorageErrors { () throws(StorageError) in
                try StateMachine(reader: StateReader(path: path, as: .immutable), historyEvents: StateReader.defaultHistoryEvents)
            }
            return
        }
        let reader = try ReadOnlyOpen.reader(path)
        self.reader = reader
        stateMachine = try mappingStorageErrors { () throws(StorageError) in try reader.currentState(progress) }
    }

    /// The entries of a data directory's log that the listing omits.
    package var uncommittedTail: UncommittedTail? { reader?.uncommittedTail }

    /// The v2 index.
    package var index: UInt64 { stateMachine.tree.index }

    /// Returns the v2 node at `path`; nil if it does not exist or is the root.
    package func node(at path: TreePath) throws(RecoveryError) -> TreeNode? {
        try mappingStorageErrors { () throws(StorageError) in try stateMachine.tree.table.node(at: path) }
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
        try mappingStorageErrors { () throws(StorageError) in
            // An explicit stack instead of recursion, because clients control the depth of the tree.
            var stack = try children(path, hidden)
            while let next = stack.popLast() {
                body(next.path, next.node)
                if recursive, next.node.isDirectory { stack += try children(next.path, hidden) }
            }
        }
    }

    private func children(_ path: TreePath, _ hidden: Bool) throws(StorageError) -> [(path: TreePath, node: TreeNode)] {
        try stateMachine.tree.table.children(of: path).filter { hidden || !$0.path.isHidden }.reversed()
    }
}

// MARK: MVCC store (empty in files whose schema predates it)

extension KeyListing {
    /// Bounds the memory of one page. A page may exceed the byte limit by one key.
    private static let pageLimit = RangeLimit(keys: 1000, bytes: 1 << 20)

    /// Returns the current state of a key; nil if it does not exist.
    package func state(of key: [UInt8]) throws(RecoveryError) -> KeyValue? {
        let response = try mappingStorageErrors { () throws(StorageError) in
            try stateMachine.read(.range(RangeRequest(KeyRange(key))))
        }
        guard case .success(.range(let result))? = response else { return nil }
        return result.keyValues.first
    }

    /// Returns true if any key begins with `prefix`.
    package func hasKeys(prefix: [UInt8]) throws(RecoveryError) -> Bool {
        try states(from: prefix, RangeLimit(keys: 1), withValues: false).first?.key.starts(with: prefix) == true
    }

    /// Visits the keys that begin with `prefix`, in byte order.
    package func visitKeys(prefix: [UInt8], withValues: Bool, _ body: (KeyValue) -> Void) throws(RecoveryError) {
        var start = prefix
        while true {
            let found = try states(from: start, KeyListing.pageLimit, withValues: withValues)
            for state in found {
                guard state.key.starts(with: prefix) else { return }
                body(state)
            }
            guard let last = found.last else { return }
            // Appending a zero byte gives the smallest key that is greater.
            start = last.key + [0]
        }
    }

    private func states(from start: [UInt8], _ limit: RangeLimit, withValues: Bool) throws(RecoveryError) -> [KeyValue] {
        try mappingStorageErrors { () throws(StorageError) in
            try stateMachine.states(
                in: KeyRange(start, .open), at: stateMachine.revisions.current, limit: limit, withValues: withValues)
        }
    }
}
