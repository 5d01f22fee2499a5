import Foundation
import Keyspace

/// What stands in etcd's v2 store beside the keys: members and version below `/0`, users and roles below `/2`. Nothing of it is taken over, but its
/// changes move the index that keys have, and some of it says how etcd has understood a request.
struct KeyNeighbours {
    private var tree = KeyTree(table: MemoryNodeTable(), index: 0)

    mutating func add(_ node: TreeNode, at path: TreePath) { tree.table.put(node, at: path) }

    /// - Parameter index: of the whole store.
    /// - Returns: whether it has taken the next one.
    mutating func apply(_ command: Command, at index: UInt64) -> Bool {
        // A member that was removed may still tell its name.
        if command.path.name.elementsEqual("attributes".utf8), command.path.parent.flatMap({ tree.table.node(at: $0) }) == nil { return false }
        tree = KeyTree(table: tree.table, index: index)
        if case .success = tree.apply(command, at: 0, watched: WatchedPaths()) { return true }
        return false
    }

    var isSince35: Bool {
        let parts = text("/0/version").split(separator: ".").compactMap { Int($0) }
        return parts.count > 1 && (parts[0], parts[1]) >= (3, 5)
    }

    /// Whether the v2 API has asked for passwords.
    var isProtected: Bool { text("/2/enabled") == "true" }

    func member(_ id: UInt64) -> (name: String?, peerURLs: [String]) {
        let path = "/0/members/\(String(id, radix: 16))"
        return (attributes(path + "/attributes")?.name, attributes(path + "/raftAttributes")?.peerURLs ?? [])
    }

    /// Voters and learners.
    var memberCount: Int { memberPaths.count }

    func isOnlyVoter(_ id: UInt64) -> Bool {
        memberPaths.filter { attributes($0 + "/raftAttributes")?.isLearner != true } == ["/0/members/\(String(id, radix: 16))"]
    }

    private var memberPaths: [String] { tree.table.children(of: TreePath("/0/members")).map(\.path.text) }

    private struct Attributes: Decodable {
        let name: String?
        let peerURLs: [String]?
        let isLearner: Bool?
    }

    private func attributes(_ path: String) -> Attributes? {
        try? JSONDecoder().decode(Attributes.self, from: Data(text(path).utf8))
    }

    private func text(_ path: String) -> String { String(decoding: tree.table.node(at: TreePath(path))?.value ?? [], as: UTF8.self) }
}
