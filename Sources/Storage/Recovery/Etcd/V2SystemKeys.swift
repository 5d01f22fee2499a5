import Auth
import EtcdFormats
import FoundationEssentials
import GoCompat
import Members
import Raft
import StorageFiles
import V2Store

/// The internal keys of etcd's v2 store: members and cluster version under `/0`, users and roles under `/2`.
///
/// They do not become keys. They are tracked because they hold the v2 users, because changes to them advance the v2
/// index, and because some of them determine how etcd interpreted a request.
struct V2SystemKeys {
    private var tree = KeyTree(table: MemoryNodeTable(), index: 0)

    mutating func add(_ node: TreeNode, at path: TreePath) { tree.table.put(node, at: path) }

    /// - Parameter index: The current index of the whole v2 store.
    /// - Returns: True if the command succeeded and so consumed the next index.
    mutating func apply(_ command: Command, at index: UInt64) -> Bool {
        // A member that was removed may still publish its attributes.
        if command.path.name.elementsEqual("attributes".utf8),
            command.path.parent.flatMap({ tree.table.node(at: $0) }) == nil
        {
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

    /// Adds a member from the v3 database, for an etcd that has no v2 store.
    mutating func addMember(id: [UInt8], json: [UInt8]) {
        for name in ["raftAttributes", "attributes"] {
            var command = Command(.set, TreePath("/0/members").child(id).child(Array(name.utf8)))
            command.value = json
            _ = apply(command, at: 0)
        }
    }

    /// Returns the v2 users, roles and authentication switch, together with those of the v3 API.
    func access(v3: V3AuthStore) throws(StorageError) -> AuthStores {
        func names(_ strings: [String]?) -> [AuthName]? { strings?.map { AuthName($0.utf8) } }
        let users = try records(in: "/2/users") { (name, user: StoredUser) in
            User(name: name, password: AuthName((user.password ?? "").utf8), roles: names(user.roles))
        }
        let roles = try records(in: "/2/roles") { (name, role: StoredRole) in
            Role(
                name: name,
                permissions: Permissions(read: names(role.permissions.kv.read), write: names(role.permissions.kv.write))
            )
        }
        guard ["", "false", "true"].contains(string("/2/enabled")) else { throw Self.invalid("/2/enabled") }
        let v2 = V2AuthStore(
            isEnabled: string("/2/enabled") == "true", users: users, roles: roles.filter { $0.name != BuiltIn.root })
        return AuthStores(v2: v2, v3: v3)
    }

    private struct StoredUser: Decodable {
        let password: String?
        let roles: [String]?
    }

    private struct StoredRole: Decodable {
        struct Patterns: Decodable { let read, write: [String]? }
        struct Groups: Decodable { let kv: Patterns }
        let permissions: Groups
    }

    private func records<Stored: Decodable, Record>(in directory: String, _ convert: (AuthName, Stored) -> Record)
        throws(StorageError) -> [Record]
    {
        try tree.table.children(of: TreePath(directory)).map { (path, node) throws(StorageError) in
            guard let stored = try? CheckedJSON.decode(Stored.self, from: node.value) else {
                throw Self.invalid(path.text)
            }
            return convert(AuthName(path.name), stored)
        }
    }

    private static func invalid(_ path: String) -> StorageError {
        .corrupted(
            file: "etcd's v2 store", location: path,
            reason: "the value cannot be decoded; import another member's directory")
    }

    func member(_ id: UInt64) -> (name: String?, peerURLs: [String]) {
        let path = "/0/members/\(String(id, radix: 16))"
        return (attributes(path + "/attributes")?.name, attributes(path + "/raftAttributes")?.peerURLs ?? [])
    }

    /// The number of voters and learners.
    var memberCount: Int { memberPaths.count }

    func isOnlyVoter(_ id: UInt64) -> Bool {
        memberPaths.filter { attributes($0 + "/raftAttributes")?.isLearner != true } == [
            "/0/members/\(String(id, radix: 16))"
        ]
    }

    /// The voters and learners, without their client URLs.
    var members: [Member] {
        ids(in: "/0/members").map { id in
            let raft = attributes("/0/members/\(id)/raftAttributes")
            return Member(
                id: id, name: member(id.value).name ?? raft?.name ?? "", peerURLs: raft?.peerURLs ?? [],
                isLearner: raft?.isLearner == true)
        }
    }

    var voters: [UInt64] { members.filter { !$0.isLearner }.map(\.id.value) }

    var removedMembers: [Member] { ids(in: "/0/removed_members").map { Member(id: $0, peerURLs: [], isRemoved: true) } }

    /// Returns the commands that make a membership change; none if etcd rejects it.
    func commands(for change: MemberChange) -> [Command] {
        let id = MemberID(change.id)
        let members = members
        let old = members.first { $0.id == id }
        let isURLTaken = members.contains { $0.id != id && $0.peerURLs.contains(where: change.peerURLs.contains) }
        let new: Attributes
        switch (change.kind, old) {
        case (.add, nil), (.addLearner, nil):
            guard !isURLTaken, !ids(in: "/0/removed_members").contains(id) else { return [] }
            new = Attributes(name: change.name, peerURLs: change.peerURLs, isLearner: change.kind == .addLearner)
        case (.promote, let old?):
            guard old.isLearner else { return [] }
            new = Attributes(name: old.name, peerURLs: old.peerURLs, isLearner: false)
        case (.update, let old?):
            guard !isURLTaken else { return [] }
            new = Attributes(name: old.name, peerURLs: change.peerURLs, isLearner: old.isLearner)
        case (.remove, _?):
            var removal = Command(.delete, TreePath("/0/members/\(id)"))
            removal.isDirectory = true
            removal.isRecursive = true
            return [removal, Command(.create, TreePath("/0/removed_members/\(id)"))]
        case (.add, _?), (.addLearner, _?), (.promote, nil), (.update, nil), (.remove, nil):
            return []
        }
        var command = Command(.set, TreePath("/0/members/\(id)/raftAttributes"))
        command.value = Array((try? JSONEncoder().encode(new)) ?? Data())
        return [command]
    }

    private func ids(in directory: String) -> [MemberID] {
        tree.table.children(of: TreePath(directory)).compactMap {
            MemberID(hex: String(decoding: $0.path.name, as: UTF8.self))
        }
        .sorted()
    }

    private var memberPaths: [String] { tree.table.children(of: TreePath("/0/members")).map(\.path.text) }

    private struct Attributes: Codable {
        let name: String?
        let peerURLs: [String]?
        let isLearner: Bool?
    }

    private func attributes(_ path: String) -> Attributes? {
        try? CheckedJSON.decode(Attributes.self, from: string(path).utf8)
    }

    private func string(_ path: String) -> String {
        String(decoding: tree.table.node(at: TreePath(path))?.value ?? [], as: UTF8.self)
    }
}
