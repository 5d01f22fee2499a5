import Codec
import EtcdProto
import GoCompat
import StorageFiles
import V2Store

/// The tree of etcd's v2 store, parsed from a snapshot. The format is Go's JSON encoding of the store's types,
/// unchanged since etcd 0.4.
package struct V2StoreSnapshot: Sendable {
    /// All nodes except the root, in post-order.
    package private(set) var nodes: [(path: TreePath, node: TreeNode)] = []
    package private(set) var index: UInt64 = 0

    /// Parses the JSON. The error gives the offset of the first problem.
    package init(_ json: [UInt8]) throws(StorageError) {
        var reader = JSONReader(json)
        do throws(JSONValue.Malformed) {
            try reader.expect("{")
            var isFirst = true
            var hasRoot = false
            while let name = try reader.nextMemberName(isFirst: isFirst) {
                isFirst = false
                switch String(decoding: name, as: UTF8.self) {
                case "Root":
                    try readTree(&reader)
                    hasRoot = true
                case "CurrentIndex": index = try reader.unsigned()
                default: try reader.skipValue()
                }
            }
            // The index must leave headroom for further writes.
            if !hasRoot || index > UInt64(Int64.max) / 2 {
                throw JSONValue.Malformed(message: "no root or no valid index")
            }
        } catch {
            throw .corrupted(
                file: "the v2 store", location: "offset \(error.offset)", reason: "invalid JSON for a v2 store")
        }
    }

    /// A node whose closing brace has not been read yet.
    private struct OpenNode {
        let path: TreePath
        var node = TreeNode(isDirectory: false, created: 0, modified: 0)
        var isInChildren = false
        var isFirst = true
    }

    /// Uses an explicit stack instead of recursion, because clients control the depth of the tree.
    private mutating func readTree(_ reader: inout JSONReader) throws(JSONValue.Malformed) {
        try reader.expect("{")
        var stack = [OpenNode(path: .root)]
        while var open = stack.popLast() {
            guard let name = try reader.nextMemberName(isFirst: open.isFirst) else {
                if open.isInChildren {
                    // More fields of the node may follow its children.
                    open.isInChildren = false
                    open.isFirst = false
                    stack.append(open)
                } else if !open.path.isRoot {
                    nodes.append((open.path, open.node))
                }
                continue
            }
            open.isFirst = false
            if open.isInChildren {
                stack.append(open)
                try reader.expect("{")
                stack.append(OpenNode(path: open.path.child(name)))
                continue
            }
            switch String(decoding: name, as: UTF8.self) {
            case "CreatedIndex": open.node.created = try reader.unsigned()
            case "ModifiedIndex": open.node.modified = try reader.unsigned()
            case "Value": open.node.value = try reader.string()
            // Go's zero time means no expiry. It is out of range, and so becomes nil like an invalid time.
            case "ExpireTime":
                open.node.expiration = RFC3339.nanoseconds(
                    parsing: String(decoding: try reader.string(), as: UTF8.self))
            case "Children" where reader.consume("{"):
                open.node.isDirectory = true
                open.isInChildren = true
                open.isFirst = true
            default: try reader.skipValue()
            }
            stack.append(open)
        }
    }
}

/// The latest valid snapshot in etcd's `member/snap` directory.
package struct LatestSnapshot {
    package private(set) var store: V2StoreSnapshot?
    /// The index of the last entry that the snapshot includes.
    package private(set) var index: UInt64 = 0
    package private(set) var term: UInt64 = 0

    /// Skips incomplete snapshots, as etcd does. The log has every entry since the previous snapshot.
    package init(_ directory: String) throws(StorageError) {
        // File names are the term and index in fixed-width hexadecimal, so they sort by age.
        for name in try InputFile.names(in: directory, endingIn: ".snap").reversed() {
            let file = try InputFile(directory + "/" + name)
            let bytes = try file.read(at: 0, count: file.bytes)
            guard let outer = try? Etcdfiles_SnapshotFile(serializedBytes: bytes), !outer.data.isEmpty else { continue }
            var sum = CRC32C()
            outer.data.withUnsafeBytes { sum.update($0) }
            guard sum.value == outer.crc, let snapshot = try? Etcdfiles_Snapshot(serializedBytes: outer.data) else {
                continue
            }
            // An etcd without a v2 store writes only the position.
            do { store = snapshot.data.isEmpty ? nil : try V2StoreSnapshot(Array(snapshot.data)) } catch {
                guard case .corrupted(_, let location, let reason) = error else { throw error }
                throw .corrupted(file: file.path, location: "its v2 store, \(location)", reason: reason)
            }
            index = snapshot.metadata.index
            term = snapshot.metadata.term
            return
        }
    }
}
