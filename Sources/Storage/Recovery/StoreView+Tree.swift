import History
import HistoryStore
import MVCC
import OperatorText
import StorageFiles

extension StoreView {
    /// Visits the contents of a v2 directory depth-first, in pre-order, with names in byte order. If `path` is a file, visits
    /// only that file.
    ///
    /// - Parameter hidden: Includes nodes whose name begins with an underscore, and their descendants.
    /// - Throws: `HistoryError`, or `StorageError.rejected` if `path` does not exist.
    package func visitTree(_ path: [UInt8], at index: UInt64, recursive: Bool, hidden: Bool, _ body: ([UInt8], KeyState) -> Void)
        throws
    {
        if !path.isEmpty {
            guard let node = try state(of: path, in: .v2, at: index) else {
                throw StorageError.rejected("\(SafeText.escaped(path)): key not found")
            }
            if !node.isDirectory { return body(path, node) }
        }
        let slash = UInt8(ascii: "/")
        var order = PreOrder()
        try scan(KeySelection(.v2, prefix: path + [slash]), at: index) { key, state in
            let names = key[path.count...].split(separator: slash)
            let firstHidden = hidden ? nil : names.firstIndex { $0.first == UInt8(ascii: "_") }
            if let omitted = recursive ? firstHidden : 0, omitted < names.count - 1 {
                // '0' follows '/' in ASCII.
                return .skip(to: key[..<names[omitted].endIndex] + [UInt8(ascii: "0")])
            }
            if firstHidden == nil { order.add(key, state, body) }
            return .next
        }
        order.flush(body)
    }

}

/// Turns the byte order of paths into pre-order. They differ only after a directory `/a` that has a sibling such as `/a-b`, which
/// sorts before `/a/c`; the nodes of both are then held back and sorted.
private struct PreOrder {
    private var lastDirectory: [UInt8]?
    /// Nodes before this path are held back.
    private var end: [UInt8] = []
    private var held: [(order: [UInt16], path: [UInt8], node: KeyState)] = []

    mutating func add(_ path: [UInt8], _ node: KeyState, _ body: ([UInt8], KeyState) -> Void) {
        let slash = UInt8(ascii: "/")
        if let last = lastDirectory, path.count > last.count, path[last.count] < slash, path.starts(with: last) {
            end = last + [slash + 1]
        }
        lastDirectory = nil
        guard path.compareBytes(to: end) >= 0 else {
            return held.append((path.map { $0 == slash ? 0 : UInt16($0) + 1 }, path, node))
        }
        flush(body)
        body(path, node)
        if node.isDirectory { lastDirectory = path }
    }

    mutating func flush(_ body: ([UInt8], KeyState) -> Void) {
        for item in held.sorted(by: { $0.order.lexicographicallyPrecedes($1.order) }) { body(item.path, item.node) }
        held = []
    }
}
