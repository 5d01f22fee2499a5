/// Operations that write a node: set, create, createInOrder, update and compareAndSwap.
extension KeyTree {
    /// Replaces the node. As in etcd, a file that is set again gets a new `created` index and loses its TTL.
    mutating func set(_ command: Command, at time: Int64) throws(Table.Failure) -> Result<Event, V2StoreError> {
        let path = command.path
        if path.isRoot { return .failure(.rootIsReadOnly) }
        guard let old = try table.node(at: path) else {
            // A refresh has no value to keep, so it does not create the node.
            if command.isRefresh { return .failure(try missingKeyError(path)) }
            return try insert(command, at: path, as: .set, time: time)
        }
        if old.isDirectory { return .failure(.notAFile(path)) }
        let node = newNode(command, value: command.isRefresh ? old.value : command.value)
        try table.put(node, at: path, over: old)
        return .success(
            Event(
                .set, index: nextIndex, path: path, node: node, previous: old, time: time,
                isRefresh: command.isRefresh))
    }

    mutating func create(_ command: Command, at time: Int64) throws(Table.Failure) -> Result<Event, V2StoreError> {
        if command.path.isRoot { return .failure(.rootIsReadOnly) }
        return try create(command, at: command.path, time: time)
    }

    /// Handles POST. The child is named after the index of this change, padded to 20 digits so that byte order is
    /// creation order. The parent may be the root.
    mutating func createInOrder(_ command: Command, at time: Int64) throws(Table.Failure) -> Result<Event, V2StoreError>
    {
        let digits = Array(String(nextIndex).utf8)
        let zeros = [UInt8](repeating: UInt8(ascii: "0"), count: max(0, 20 - digits.count))
        return try create(command, at: command.path.child(zeros + digits), time: time)
    }

    mutating func update(_ command: Command, at time: Int64) throws(Table.Failure) -> Result<Event, V2StoreError> {
        let path = command.path
        if path.isRoot { return .failure(.rootIsReadOnly) }
        guard let old = try table.node(at: path) else { return .failure(try missingKeyError(path)) }
        if old.isDirectory, !command.value.isEmpty, !command.isRefresh { return .failure(.notAFile(path)) }
        return .success(try rewrite(old, by: command, as: .update, time: time))
    }

    mutating func compareAndSwap(_ command: Command, at time: Int64) throws(Table.Failure) -> Result<
        Event, V2StoreError
    > {
        let path = command.path
        if path.isRoot { return .failure(.rootIsReadOnly) }
        guard let old = try table.node(at: path) else { return .failure(try missingKeyError(path)) }
        if old.isDirectory { return .failure(.notAFile(path)) }
        if let error = command.mismatch(with: old) { return .failure(error) }
        return .success(try rewrite(old, by: command, as: .compareAndSwap, time: time))
    }

    private mutating func create(
        _ command: Command, at path: TreePath, time: Int64
    ) throws(Table.Failure) -> Result<Event, V2StoreError> {
        if try table.node(at: path) != nil { return .failure(.keyAlreadyExists(path)) }
        return try insert(command, at: path, as: .create, time: time)
    }

    /// Inserts a new node and any missing parent directories. As in etcd, those are part of the same change and never
    /// get a TTL.
    private mutating func insert(
        _ command: Command, at path: TreePath, as action: Event.Action, time: Int64
    ) throws(Table.Failure) -> Result<Event, V2StoreError> {
        switch try lookUpAncestors(of: path) {
        case .parentExists: break
        case .blocked(let file): return .failure(.notADirectory(file))
        case .missing(let first):
            let directory = TreeNode(isDirectory: true, created: nextIndex, modified: nextIndex)
            for ancestor in path.lazyAncestors where ancestor.bytes.count >= first.bytes.count {
                try table.put(directory, at: ancestor, over: nil)
            }
        }
        let node = newNode(command, value: command.value)
        try table.put(node, at: path, over: nil)
        return .success(Event(action, index: nextIndex, path: path, node: node, previous: nil, time: time))
    }

    private func newNode(_ command: Command, value: [UInt8]) -> TreeNode {
        TreeNode(
            isDirectory: command.isDirectory, value: command.isDirectory ? [] : value,
            created: nextIndex, modified: nextIndex, expiration: command.expiration)
    }

    /// Gives an existing node a new value and TTL. Its kind (file or directory) and `created` index do not change.
    private mutating func rewrite(
        _ old: TreeNode, by command: Command, as action: Event.Action, time: Int64
    ) throws(Table.Failure) -> Event {
        var reported = old
        reported.modified = nextIndex
        reported.expiration = command.expiration
        if !old.isDirectory, !command.isRefresh { reported.value = command.value }
        var stored = reported
        // A quirk of etcd: the response shows the new index, but the stored directory keeps its old one.
        if old.isDirectory { stored.modified = old.modified }
        try table.put(stored, at: command.path, over: old)
        return Event(
            action, index: nextIndex, path: command.path, node: reported, previous: old, time: time,
            isRefresh: command.isRefresh)
    }
}

extension Command {
    /// Returns nil if all the command's conditions hold, and otherwise the error that lists the failed ones.
    func mismatch(with node: TreeNode) -> V2StoreError? {
        var value: V2StoreError.Mismatch<[UInt8]>?
        if let given = previousValue, given != node.value { value = .init(given: given, actual: node.value) }
        var index: V2StoreError.Mismatch<UInt64>?
        if previousIndex != 0, previousIndex != node.modified {
            index = .init(given: previousIndex, actual: node.modified)
        }
        return value == nil && index == nil ? nil : .compareFailed(value: value, index: index)
    }
}
