import EtcdMessages
import Foundation
import Keyspace
import Revisions

/// What an entry of etcd's log asks of the two stores, in their words. An etcd has looked at it before, so nothing is refused here.
package enum EntryEffect: Equatable {
    /// Of the v2 store; the time is that of an expiry, nanoseconds since 1970 UTC.
    case keys(Command, at: Int64)
    /// Of the v2 store beside the keys: members and the cluster's version stand below `/0`, users and roles below `/2`. What succeeds there takes an
    /// index as well.
    case beside([Command])
    /// Of the v3 store.
    case revisions(RevisionCommand)
    case nothing

    init(_ entry: Etcdfiles_Entry, of path: String) throws(EtcdFilesError) {
        guard entry.type == .normal else {
            self = .beside(Self.commands(try decode(entry.data, of: path)))
            return
        }
        // A request of the v2 store mostly stands there without anything around it; whatever else it may be has no method.
        if let request = try? Etcdfiles_Request(serializedBytes: entry.data), Self.methods.contains(request.method) {
            self = Self.effect(of: request)
            return
        }
        let request: Etcdfiles_InternalRaftRequest = try decode(entry.data, of: path)
        if request.hasV2 {
            self = Self.effect(of: request.v2)
        } else if request.hasClusterVersionSet {
            self = .beside([Self.set("/0/version", request.clusterVersionSet.ver)])
        } else if request.hasClusterMemberAttrSet {
            let change = request.clusterMemberAttrSet
            let attributes = ["name": change.memberAttributes.name]
            self = .beside([Self.set("/0/members/\(String(change.memberID, radix: 16))/attributes", Self.json(attributes))])
        } else {
            self = Self.command(request).map { .revisions($0) } ?? .nothing
        }
    }

    /// A member that is removed goes from one list to another.
    private static func commands(_ change: Etcdfiles_ConfChange) -> [Command] {
        let id = String(change.nodeID, radix: 16)
        guard change.type == .removeNode else {
            return [set("/0/members/\(id)/raftAttributes", String(decoding: change.context, as: UTF8.self))]
        }
        var removal = Command(.delete, TreePath("/0/members/\(id)"))
        (removal.isDirectory, removal.isRecursive) = (true, true)
        return [removal, Command(.create, TreePath("/0/removed_members/\(id)"))]
    }

    private static func set(_ path: String, _ value: String) -> Command {
        var command = Command(.set, TreePath(path))
        command.value = Array(value.utf8)
        return command
    }

    private static func json(_ attributes: [String: String]) -> String { (try? JSONEncoder().encode(attributes)).map { String(decoding: $0, as: UTF8.self) } ?? "{}" }

    private static let methods = Set(["PUT", "POST", "DELETE", "QGET", "SYNC"].map { Data($0.utf8) })

    /// As etcd chooses what to do (its etcdserver/apply_v2.go).
    private static func effect(of request: Etcdfiles_Request) -> EntryEffect {
        let method = String(decoding: request.method, as: UTF8.self)
        if method == "SYNC" { return .keys(Command(.expire, .root), at: request.time) }
        guard method != "QGET" else { return .nothing }
        // Keys lie below /1.
        let prefix = Array("/1".utf8)
        let path = Array(request.path)
        let isKey = path.starts(with: prefix) && (path.count == prefix.count || path[prefix.count] == UInt8(ascii: "/"))
        var command = Command(.set, TreePath(trimming: path[(isKey ? prefix.count : 0)...]))
        let isConditional = request.prevIndex != 0 || !request.prevValue.isEmpty
        switch method {
        case "POST": command.operation = .createInOrder
        case "DELETE": command.operation = isConditional ? .compareAndDelete : .delete
        default:
            if request.hasPrevExist, !request.prevExist {
                command.operation = .create
            } else if isConditional {
                command.operation = .compareAndSwap
            } else if request.hasPrevExist {
                command.operation = .update
            }
        }
        let makes = [.set, .create, .createInOrder].contains(command.operation)
        command.isDirectory = request.dir && (makes || method == "DELETE")
        command.isRecursive = request.recursive
        if !command.isDirectory { command.value = Array(request.val) }
        if request.expiration != 0 { command.expiration = request.expiration }
        if command.operation == .compareAndSwap || command.operation == .compareAndDelete {
            command.previousValue = request.prevValue.isEmpty ? nil : Array(request.prevValue)
            command.previousIndex = request.prevIndex
        }
        command.isRefresh = request.refresh && ![.create, .createInOrder].contains(command.operation)
        return isKey ? .keys(command, at: request.time) : .beside([command])
    }

    /// Nil when it changes no key and no lease. A compaction has nothing to take here.
    private static func command(_ request: Etcdfiles_InternalRaftRequest) -> RevisionCommand? {
        if request.hasPut { return .operation(.put(put(request.put))) }
        if request.hasDeleteRange { return .operation(.delete(DeleteRequest(KeyRange(key: Array(request.deleteRange.key), rangeEnd: Array(request.deleteRange.rangeEnd))))) }
        if request.hasTxn { return .operation(.txn(txn(request.txn))) }
        if request.hasLeaseGrant {
            // The log has the TTL as the client sent it. etcd refuses one that is too long, and raises one that is too short.
            let seconds = request.leaseGrant.ttl
            return seconds > 9_000_000_000 ? nil : .grant(lease: request.leaseGrant.id, seconds: max(seconds, 1))
        }
        return request.hasLeaseRevoke ? .revoke(leases: [request.leaseRevoke.id], isExpiry: false) : nil
    }

    private static func put(_ message: Etcdserverpb_PutRequest) -> PutRequest {
        var request = PutRequest(key: Array(message.key), value: Array(message.value))
        (request.lease, request.keepsValue, request.keepsLease) = (message.lease, message.ignoreValue, message.ignoreLease)
        return request
    }

    private static func txn(_ message: Etcdserverpb_TxnRequest) -> Txn {
        Txn(compares: message.compare.map(compare), success: message.success.compactMap(operation), failure: message.failure.compactMap(operation))
    }

    /// Nobody is told what a range has found.
    private static func operation(_ message: Etcdserverpb_RequestOp) -> Revisions.Operation? {
        switch message.request {
        case .requestPut(let request)?: .put(put(request))
        case .requestDeleteRange(let request)?: .delete(DeleteRequest(KeyRange(key: Array(request.key), rangeEnd: Array(request.rangeEnd))))
        case .requestTxn(let request)?: .txn(txn(request))
        case .requestRange?, nil: nil
        }
    }

    private static func compare(_ message: Etcdserverpb_Compare) -> Compare {
        let subject: Compare.Subject =
            switch message.target {
            case .create: .created(message.createRevision)
            case .mod: .modified(message.modRevision)
            case .value: .value(Array(message.value))
            case .lease: .lease(message.lease)
            case .version, .UNRECOGNIZED: .version(message.version)
            }
        let relation: Compare.Relation =
            switch message.result {
            case .greater: .greater
            case .less: .less
            case .notEqual: .notEqual
            case .equal, .UNRECOGNIZED: .equal
            }
        return Compare(KeyRange(key: Array(message.key), rangeEnd: Array(message.rangeEnd)), relation, subject)
    }
}
