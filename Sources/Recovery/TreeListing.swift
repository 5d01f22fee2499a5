import Keyspace
import Revisions
import Storage

/// Both stores of a data directory or a backup, with the entries that are known to be committed applied.
package final class TreeListing {
    private let applier: EntryApplier
    /// Nil for a backup.
    private let reader: DirectoryReader?

    /// - Parameter path: a data directory, or a backup, all of which is proven first.
    package init(_ path: String, progress: ProgressReport? = nil) throws(RecoveryError) {
        guard FileOperations.isDirectory(path) else {
            _ = try Backup.look(at: path)
            self.reader = nil
            applier = try recovering { () throws(StorageError) in
                try EntryApplier(file: TreeReader(path: path, as: .immutable), historyEvents: TreeReader.historyEventsDefault)
            }
            return
        }
        let reader = try Looking.reader(path)
        self.reader = reader
        applier = try recovering { () throws(StorageError) in try reader.currentTree(progress) }
    }

    /// The entries of a directory's log that the listing leaves out.
    package var uncommittedTail: UncommittedTail? { reader?.uncommittedTail }

    /// The v2 index.
    package var index: UInt64 { applier.tree.index }

    /// The node at `path`; nil when there is none, or for the root.
    package func node(at path: TreePath) throws(RecoveryError) -> TreeNode? {
        try recovering { () throws(StorageError) in try applier.tree.table.node(at: path) }
    }

    /// Shows what lies below a directory, depth first, each directory before what is in it, names in the order of their
    /// bytes; a file shows itself.
    ///
    /// - Parameter hidden: also nodes whose name begins with an underscore, and what is below them.
    /// - Throws: `refused` when nothing is at `path`.
    package func visit(
        _ path: TreePath, recursive: Bool, hidden: Bool, _ body: (TreePath, TreeNode) -> Void
    ) throws(RecoveryError) {
        if !path.isRoot {
            guard let node = try node(at: path) else { throw .refused("\(path.text): key not found") }
            if !node.isDirectory { return body(path, node) }
        }
        try recovering { () throws(StorageError) in
            // On the heap: how deep a tree gets was the choice of strangers.
            var waiting = try children(path, hidden)
            while let next = waiting.popLast() {
                body(next.path, next.node)
                if recursive, next.node.isDirectory { waiting += try children(next.path, hidden) }
            }
        }
    }

    private func children(_ path: TreePath, _ hidden: Bool) throws(StorageError) -> [(path: TreePath, node: TreeNode)] {
        try applier.tree.table.children(of: path).filter { hidden || !$0.path.isHidden }.reversed()
    }
}

// MARK: The store with revisions; a file that is older than it has no keys

extension TreeListing {
    /// What is in memory at a time, or a key more.
    private static let piece = RangeLimit(keys: 1000, bytes: 1 << 20)

    /// The newest state of a key; nil when it is not there.
    package func state(of key: [UInt8]) throws(RecoveryError) -> KeyValue? {
        let answer = try recovering { () throws(StorageError) in try applier.read(.range(RangeRequest(KeyRange(key)))) }
        guard case .success(.range(let result))? = answer else { return nil }
        return result.found.first
    }

    /// Whether any key begins with these bytes.
    package func hasKeys(prefix: [UInt8]) throws(RecoveryError) -> Bool {
        try states(from: prefix, RangeLimit(keys: 1), withValues: false).first?.key.starts(with: prefix) == true
    }

    /// Shows the keys that begin with `prefix`, in the order of their bytes.
    package func visitKeys(prefix: [UInt8], withValues: Bool, _ body: (KeyValue) -> Void) throws(RecoveryError) {
        var start = prefix
        while true {
            let found = try states(from: start, TreeListing.piece, withValues: withValues)
            for state in found {
                guard state.key.starts(with: prefix) else { return }
                body(state)
            }
            guard let last = found.last else { return }
            // The next key after a key is the one with a zero byte more.
            start = last.key + [0]
        }
    }

    private func states(from start: [UInt8], _ limit: RangeLimit, withValues: Bool) throws(RecoveryError) -> [KeyValue] {
        try recovering { () throws(StorageError) in
            try applier.states(in: KeyRange(start, .open), at: applier.revisions.current, limit: limit, withValues: withValues)
        }
    }
}
