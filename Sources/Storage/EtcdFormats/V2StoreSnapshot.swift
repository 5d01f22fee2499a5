import Codec
import EtcdProto
import Foundation
import V2Store

/// The tree of etcd's v2 store, parsed from a snapshot. The format is Go's JSON encoding of the store's types, unchanged since
/// etcd 0.4.
package struct V2StoreSnapshot: Sendable {
    /// All nodes except the root, in post-order.
    package private(set) var nodes: [(path: TreePath, node: TreeNode)] = []
    package private(set) var index: UInt64 = 0

    /// Parses the JSON. The error gives the offset of the first problem.
    package init(_ json: [UInt8]) throws(EtcdFormatError) {
        var reader = JSONPullParser(json)
        do throws(JSONPullParser.MalformedJSON) {
            try reader.expect("{")
            var isFirst = true
            var hasRoot = false
            while let name = try reader.nextMemberName(isFirst: isFirst) {
                isFirst = false
                switch String(decoding: name, as: UTF8.self) {
                case "Root":
                    try readTree(&reader)
                    hasRoot = true
                case "CurrentIndex": index = try reader.number()
                default: try reader.skipValue()
                }
            }
            // The index must leave headroom for further writes.
            if !hasRoot || index > UInt64(Int64.max) / 2 { throw JSONPullParser.MalformedJSON(offset: 0) }
        } catch {
            throw .corrupt(file: "the v2 store", location: "offset \(error.offset)", reason: "invalid JSON for a v2 store")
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
    private mutating func readTree(_ reader: inout JSONPullParser) throws(JSONPullParser.MalformedJSON) {
        try reader.expect("{")
        var stack = [OpenNode(path: .root)]
        while var open = stack.popLast() {
            guard let name = try reader.nextMemberName(isFirst: open.isFirst) else {
                if open.isInChildren {
                    // More fields of the node may follow its children.
                    (open.isInChildren, open.isFirst) = (false, false)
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
            case "CreatedIndex": open.node.created = try reader.number()
            case "ModifiedIndex": open.node.modified = try reader.number()
            case "Value": open.node.value = try reader.string()
            case "ExpireTime": open.node.expiration = Self.nanoseconds(String(decoding: try reader.string(), as: UTF8.self))
            case "Children" where reader.consume("{"):
                (open.node.isDirectory, open.isInChildren, open.isFirst) = (true, true, true)
            default: try reader.skipValue()
            }
            stack.append(open)
        }
    }

    /// Parses an expiration time. Returns nil (no expiry) for Go's zero time, which is in the year 1, and for an invalid time.
    static func nanoseconds(_ text: String) -> Int64? {
        guard !text.hasPrefix("0001-") else { return nil }
        // The fraction of up to nine digits is parsed separately, because Foundation would round it.
        let parts = text.split(separator: ".", maxSplits: 1)
        let digits = parts.count == 2 ? parts[1].prefix { $0.isNumber } : ""
        let whole = parts.count == 2 ? parts[0] + parts[1].dropFirst(digits.count) : parts.first ?? ""
        guard let date = try? style.parse(String(whole)), let seconds = Int64(exactly: date.timeIntervalSince1970.rounded(.down))
        else { return nil }
        let (nanoseconds, multiplyOverflow) = seconds.multipliedReportingOverflow(by: 1_000_000_000)
        let (time, addOverflow) = nanoseconds.addingReportingOverflow(Int64((digits + "000000000").prefix(9)) ?? 0)
        return multiplyOverflow || addOverflow ? nil : time
    }

    private static let style = Date.ISO8601FormatStyle(timeZoneSeparator: .colon)
}

/// The latest valid snapshot in etcd's `member/snap` directory.
package struct LatestSnapshot {
    package private(set) var store: V2StoreSnapshot?
    /// The index of the last entry that the snapshot includes.
    package private(set) var index: UInt64 = 0
    package private(set) var term: UInt64 = 0

    /// Skips incomplete snapshots, as etcd does. The log has every entry since the previous snapshot.
    package init(_ directory: String) throws(EtcdFormatError) {
        // File names are the term and index in fixed-width hexadecimal, so they sort by age.
        for name in try InputFile.names(in: directory, endingIn: ".snap").reversed() {
            let file = try InputFile(directory + "/" + name)
            let bytes = try file.read(at: 0, count: file.bytes)
            guard let outer = try? Etcdfiles_SnapshotFile(serializedBytes: bytes), !outer.data.isEmpty else { continue }
            var sum = CRC32C()
            outer.data.withUnsafeBytes { sum.update($0) }
            guard sum.value == outer.crc, let snapshot = try? Etcdfiles_Snapshot(serializedBytes: outer.data) else { continue }
            do { store = try V2StoreSnapshot(Array(snapshot.data)) } catch {
                guard case .corrupt(_, let location, let reason) = error else { throw error }
                throw .corrupt(file: file.path, location: "its v2 store, \(location)", reason: reason)
            }
            (index, term) = (snapshot.metadata.index, snapshot.metadata.term)
            return
        }
    }
}
