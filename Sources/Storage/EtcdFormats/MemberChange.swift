import EtcdProto
import GoCompat

/// A configuration change in etcd's Raft log.
package struct MemberChange: Equatable {
    package enum Kind { case add, addLearner, promote, update, remove }

    package let kind: Kind
    package let id: UInt64
    package let name: String?
    package let peerURLs: [String]

    private struct Context: Decodable {
        let name: String?
        let peerURLs: [String]?
        let isPromote: Bool?
    }

    init(_ change: Etcdfiles_ConfChange) {
        let context = try? CheckedJSON.decode(Context.self, from: change.context)
        (id, name, peerURLs) = (change.nodeID, context?.name, context?.peerURLs ?? [])
        kind =
            switch change.type {
            case .removeNode: .remove
            case .updateNode: .update
            case .addLearnerNode: .addLearner
            case .addNode, .UNRECOGNIZED: context?.isPromote == true ? .promote : .add
            }
    }
}
