import Glibc
import NIOCore
import V2Store

/// Encodes a directory listing into a response body, node by node. Large listings are encoded on a worker thread, which does not
/// know the response format.
///
/// The calls are `begin`, then `add` for each node in the order of `KeyTree.get`, then `end`.
package protocol ListingEncoding: Sendable {
    /// - Parameter directory: nil for the root.
    mutating func begin(_ directory: TreeNode?, at path: TreePath, into body: inout ByteBuffer)
    mutating func add(_ line: ListedNode, into body: inout ByteBuffer)
    mutating func end(into body: inout ByteBuffer)
}

/// A complete response body in an unlinked file. Its disk space is freed when the last reference is released.
package final class ListingFile: Sendable {
    package let descriptor: Int32
    /// Bytes.
    package let size: UInt64
    /// Whether another listing is waiting because the limit of open listing files is reached.
    package let hasWaiter: @Sendable () -> Bool
    private let onRelease: @Sendable () -> Void

    package init(
        descriptor: Int32, size: UInt64, hasWaiter: @escaping @Sendable () -> Bool = { false },
        onRelease: @escaping @Sendable () -> Void
    ) {
        self.descriptor = descriptor
        self.size = size
        self.hasWaiter = hasWaiter
        self.onRelease = onRelease
    }

    deinit {
        close(descriptor)
        onRelease()
    }
}
