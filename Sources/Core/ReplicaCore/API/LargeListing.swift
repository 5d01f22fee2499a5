import V2Store

/// Encodes a directory listing into a response body, node by node. Large listings are encoded on a worker thread, which
/// does not know the response format.
///
/// The calls are `begin`, then `add` for each node in the order of `KeyTree.get`, then `end`.
package protocol ListingEncoding<Body>: Sendable {
    associatedtype Body

    /// The address of the client that gets the listing. Clients take turns at large ones.
    var client: [UInt8] { get }

    /// - Parameter directory: nil for the root.
    mutating func begin(_ directory: TreeNode?, at path: TreePath, into body: inout Body)
    mutating func add(_ line: ListedNode, into body: inout Body)
    mutating func end(into body: inout Body)
}

/// A complete response body in an unlinked file. Its disk space is freed when the last reference is released.
package final class ListingFile: Sendable {
    package let descriptor: Int32
    /// Bytes.
    package let size: UInt64
    /// Whether another listing is waiting because the limit of open listing files is reached.
    package let hasWaiter: @Sendable () -> Bool
    private let release: @Sendable () -> Void

    /// - Parameter release: Closes the descriptor.
    package init(
        size: UInt64, descriptor: Int32, hasWaiter: @escaping @Sendable () -> Bool,
        release: @escaping @Sendable () -> Void
    ) {
        self.descriptor = descriptor
        self.size = size
        self.hasWaiter = hasWaiter
        self.release = release
    }

    deinit { release() }
}
