import GoCompat
import HTTPTransport
import NIOCore
import ReplicaCore
import ReplicaRuntime
import V2Store

/// Serves the member URLs in the formats that etcd 2.x and 0.4 clients expect.
package final class MachinesEndpoint {
    private static let directory = TreePath("/_etcd/machines")

    private let replica: any ReplicaBackend

    package init(replica: any ReplicaBackend) { self.replica = replica }

    /// `/v2/machines`: client URLs of all members, sorted.
    package func respondWithClientURLs(on exchange: HTTPExchange) {
        let urls = replica.members.flatMap(\.clientURLs).sorted()
        exchange.respond(.ok, .text, body: ByteBuffer(string: urls.joined(separator: ", ")))
    }

    /// `/v2/leader`: the peer URL of the leader.
    package func respondWithLeader(on exchange: HTTPExchange) {
        let status = replica.status
        if status.leader != 0, let leader = replica.members.first(where: { $0.id == status.leader }) {
            exchange.respond(.ok, .text, body: ByteBuffer(string: leader.peerURLs.first ?? ""))
        } else {
            let error = V2Error.election(index: status.keysIndex)
            exchange.respond(error.status, .json, body: error.body)
        }
    }

    /// Whether `path` is in etcd 0.4's `/_etcd/machines` directory, which is generated from the membership and not
    /// stored in the tree.
    func owns(_ path: TreePath) -> Bool { path == Self.directory || path.isBelow(Self.directory) }

    /// - Parameter path: A path for which `owns` is true.
    func read(_ path: TreePath) -> ReadResult.Outcome {
        let files = replica.members.filter { !$0.name.isEmpty }.map { member in
            ListedNode(
                depth: 1, path: Self.directory.child(member.name.utf8),
                node: TreeNode(isDirectory: false, value: Self.value(member), created: 0, modified: 0))
        }
        if path == Self.directory {
            let sorted = files.sorted { $0.path < $1.path }
            return .found(.directory(TreeNode(isDirectory: true, created: 0, modified: 0), sorted))
        }
        if let file = files.first(where: { $0.path == path }) { return .found(.file(file.node)) }
        if let file = files.first(where: { path.isBelow($0.path) }) { return .rejected(.notADirectory(file.path)) }
        return .rejected(.keyNotFound(path))
    }

    /// `etcd=CLIENTURL&raft=PEERURL`, both URLs as form values.
    private static func value(_ member: MemberRecord) -> [UInt8] {
        let client = GoText.queryEscaped((member.clientURLs.first ?? "").utf8)
        let peer = GoText.queryEscaped((member.peerURLs.first ?? "").utf8)
        return Array("etcd=\(client)&raft=\(peer)".utf8)
    }
}
