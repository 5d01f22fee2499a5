import FoundationEssentials
import V2Store

/// The internal keys of etcd's v2 store: members and cluster version under `/0`, users and roles under `/2`.
///
/// They are not imported. They are tracked because changes to them advance the v2 index, and because some of them determine how
/// etcd interpreted a request.
struct V2SystemKeys {
    private var tree = KeyTree(table: MemoryNodeTable(), index: 0)

    mutating func add(_ node: TreeNode, at path: TreePath) { tree.table.put(node, at: path) }

    /// - Parameter index: The current index of the whole v2 store.
    /// - Returns: True if the command succeeded and so consumed the next index.
    mutating func apply(_ command: Command, at index: UInt64) -> Bool {
        // A member that was removed may still publish its attributes.
        if command.path.name.elementsEqual("attributes".utf8), command.path.parent.flatMap({ tree.table.node(at: $0) }) == nil {
            return false
        }
        tree = KeyTree(table: tree.table, index: index)
        if case .success = tree.apply(command, at: 0, watched: WatchedPaths()) { return true }
        return false
    }

    var isVersion35OrLater: Bool {
        let parts = string("/0/version").split(separator: ".").compactMap { Int($0) }
        return parts.count > 1 && (parts[0], parts[1]) >= (3, 5)
    }

    /// True if v2 authentication was enabled.
    var isAuthEnabled: Bool { string("/2/enabled") == "true" }

    func member(_ id: UInt64) -> (name: String?, peerURLs: [String]) {
        let path = "/0/members/\(String(id, radix: 16))"
        return (attributes(path + "/attributes")?.name, attributes(path + "/raftAttributes")?.peerURLs ?? [])
    }

    /// The number of voters and learners.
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
        try? JSONDecoder().decode(Attributes.self, from: Data(string(path).utf8))
    }

    private func string(_ path: String) -> String {
        String(decoding: tree.table.node(at: TreePath(path))?.value ?? [], as: UTF8.self)
    }
}
