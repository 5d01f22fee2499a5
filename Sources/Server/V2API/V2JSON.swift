import GoCompat
import HTTPTransport
import NIOCore
import ReplicaCore
import V2Store

/// Encodes v2 keys responses directly into a buffer, byte for byte as etcd does.
extension ByteBuffer {
    /// Writes the response to a write, which is also the event that watchers receive. Ends with a newline.
    ///
    /// - Parameter onlyAction: For `noValueOnSuccess`.
    mutating func writeEvent(_ event: Event, onlyAction: Bool = false) {
        writeWithOutputRawSpan(minimumWritableBytes: 64) { out in
            out.append("{\"action\":\"")
            out.append(event.action.name)
            out.append(onlyAction ? "\"}\n" : "\",\"node\":")
        }
        if onlyAction { return }
        writeNode(event.node, at: event.path, now: V2Time(time: event.time), showsValue: !event.action.isRemoval)
        if let previous = event.previous {
            writeStaticString(",\"prevNode\":")
            writeNode(previous, at: event.path, now: V2Time(time: event.time), showsValue: true)
        }
        writeStaticString("}\n")
    }

    /// Writes the response to a get. Ends with a newline.
    ///
    /// - Parameter now: The time that the remaining `ttl` is computed from.
    mutating func writeGetResult(_ result: GetResult, at path: TreePath, now: V2Time) {
        switch result {
        case .file(let node):
            writeStaticString("{\"action\":\"get\",\"node\":")
            writeNode(node, at: path, now: now, showsValue: true)
            writeStaticString("}\n")
        case .directory(let node, let listed):
            var writer = ListingWriter(now: now)
            writer.begin(node, at: path, into: &self)
            for entry in listed { writer.add(entry, into: &self) }
            writer.end(into: &self)
        }
    }

    private mutating func writeNode(_ node: TreeNode, at path: TreePath, now: V2Time, showsValue: Bool) {
        openNode(node, at: path, now: now, showsValue: showsValue)
        closeNode(created: node.created, modified: node.modified)
    }

    /// Writes the fields that precede `nodes`.
    fileprivate mutating func openNode(_ node: TreeNode, at path: TreePath, now: V2Time, showsValue: Bool) {
        writeJSONString(path.bytes, after: "{\"key\":")
        if node.isDirectory {
            writeStaticString(",\"dir\":true")
        } else if showsValue {
            writeJSONString(node.value, after: ",\"value\":")
        }
        if let expiration = node.expirationTime(ttlClockOffset: now.ttlClockOffset) {
            writeStaticString(",\"expiration\":\"")
            writeTime(expiration)
            writeStaticString("\"")
            let remaining = Self.secondsLeft(until: expiration, from: now.time)
            if remaining != 0 {
                writeStaticString(",\"ttl\":")
                writeDecimal(remaining)
            }
        }
    }

    fileprivate mutating func closeNode(created: UInt64, modified: UInt64) {
        writeWithOutputRawSpan(minimumWritableBytes: 80) { out in
            if modified != 0 {
                out.append(",\"modifiedIndex\":")
                out.append(decimal: modified)
            }
            if created != 0 {
                out.append(",\"createdIndex\":")
                out.append(decimal: created)
            }
            out.append("}")
        }
    }

    /// Rounds up, so that a TTL reads back unchanged right after it is set. Negative when overdue.
    static func secondsLeft(until expiration: Int64, from now: Int64) -> Int64 {
        let (remaining, overflow) = expiration.subtractingReportingOverflow(now)
        if overflow { return expiration > now ? Int64.max / 1_000_000_000 : Int64.min / 1_000_000_000 }
        return remaining / 1_000_000_000 + (remaining % 1_000_000_000 > 0 ? 1 : 0)
    }

    /// Writes RFC 3339 in UTC, with up to nine fractional digits and no trailing zeros.
    package mutating func writeTime(_ nanoseconds: Int64) {
        RFC3339(nanoseconds: nanoseconds).write { writeBytes(UnsafeRawBufferPointer($0)) }
    }
}

extension Event.Action {
    /// The name that clients see. `cluster` events never reach clients.
    var name: StaticString {
        switch self {
        case .set: "set"
        case .create: "create"
        case .update: "update"
        case .compareAndSwap: "compareAndSwap"
        case .delete: "delete"
        case .compareAndDelete: "compareAndDelete"
        case .expire: "expire"
        case .cluster: "cluster"
        }
    }
}

/// Encodes a directory listing incrementally, one node at a time.
///
/// The open ancestor directories are kept on an explicit stack instead of by recursion, because clients control the
/// depth of the tree.
struct ListingWriter: ListingEncoding {
    /// The time that the remaining `ttl` is computed from.
    let now: V2Time
    let client: [UInt8]
    /// The indexes of the requested directory; nil for the root.
    private var directory: (created: UInt64, modified: UInt64)?
    /// Invariant: `open[d]` is the node at depth d + 1 whose closing brace has not been written yet.
    private var open: [(created: UInt64, modified: UInt64)] = []
    private var isEmpty = true

    init(now: V2Time, client: [UInt8] = []) {
        self.now = now
        self.client = client
    }

    mutating func begin(_ directory: TreeNode?, at path: TreePath, into body: inout ByteBuffer) {
        self.directory = directory.map { ($0.created, $0.modified) }
        body.writeStaticString("{\"action\":\"get\",\"node\":")
        if let directory {
            body.openNode(directory, at: path, now: now, showsValue: false)
        } else {
            body.writeStaticString("{\"dir\":true")
        }
    }

    mutating func add(_ entry: ListedNode, into body: inout ByteBuffer) {
        if entry.depth > open.count {
            body.writeStaticString(",\"nodes\":[")
        } else {
            close(downTo: entry.depth, &body)
            body.writeStaticString(",")
        }
        isEmpty = false
        body.openNode(entry.node, at: entry.path, now: now, showsValue: true)
        open.append((entry.node.created, entry.node.modified))
    }

    mutating func end(into body: inout ByteBuffer) {
        close(downTo: 1, &body)
        if !isEmpty { body.writeStaticString("]") }
        body.closeNode(created: directory?.created ?? 0, modified: directory?.modified ?? 0)
        body.writeStaticString("}\n")
    }

    /// Closes the open nodes at `depth` and deeper, and the lists that contain the deeper ones.
    private mutating func close(downTo depth: Int, _ body: inout ByteBuffer) {
        while open.count >= depth, let node = open.popLast() {
            body.closeNode(created: node.created, modified: node.modified)
            if open.count >= depth { body.writeStaticString("]") }
        }
    }
}

/// The clocks with which `expiration` and `ttl` are shown.
struct V2Time {
    /// Nanoseconds since 1970 UTC.
    var time: Int64
    var ttlClockOffset: Int64 = 0
}

extension ReplicaStatus {
    var v2Time: V2Time { V2Time(time: now, ttlClockOffset: ttlClockOffset) }
}
