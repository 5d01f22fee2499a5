import EtcdProto
import FoundationEssentials
import GoCompat
import MVCC
import StorageFiles
import V2Store

/// An entry of etcd's Raft log, translated into etclite commands. etcd validated the request before logging it, so it
/// is not validated again.
package enum EntryEffect: Equatable {
    /// A command for the v2 keys. The time is used for expiry, in nanoseconds since the Unix epoch.
    case v2(Command, at: Int64)
    /// Commands for etcd's internal v2 keys: members and cluster version under `/0`, users and roles under `/2`. Each
    /// successful command also consumes a v2 index.
    case v2System([Command])
    /// A membership change, which etcd validates only when it applies it.
    case membership(MemberChange)
    /// A command for the v3 store.
    case mvcc(MVCCCommand)
    /// A change to the v3 users and roles.
    case auth(LoggedAuthChange)
    case alarm(EtcdAlarm, isRaised: Bool)
    case nothing

    init(_ entry: Etcdfiles_Entry, of path: String) throws(StorageError) {
        guard entry.type == .normal else {
            self = .membership(MemberChange(try decode(entry.data, of: path)))
            return
        }
        // A v2 request is usually stored without the `InternalRaftRequest` wrapper. Other entries do not decode to a
        // known method.
        if let request = try? Etcdfiles_Request(serializedBytes: entry.data), Self.methods.contains(request.method) {
            self = Self.effect(of: request)
            return
        }
        let request: Etcdfiles_InternalRaftRequest = try decode(entry.data, of: path)
        if request.hasV2 {
            self = Self.effect(of: request.v2)
        } else if request.hasClusterVersionSet {
            self = .v2System([Self.set("/0/version", request.clusterVersionSet.ver.utf8)])
        } else if request.hasClusterMemberAttrSet {
            let change = request.clusterMemberAttrSet
            let attributes = (try? JSONEncoder().encode(["name": change.memberAttributes.name])) ?? Data("{}".utf8)
            self = .v2System([Self.set("/0/members/\(String(change.memberID, radix: 16))/attributes", attributes)])
        } else if let change = LoggedAuthChange(request) {
            self = .auth(change)
        } else if let change = request.alarm, [.activate, .deactivate].contains(change.action),
            let alarm = EtcdAlarm(change.alarm, member: change.memberID)
        {
            self = .alarm(alarm, isRaised: change.action == .activate)
        } else {
            self = Self.command(request).map { .mvcc($0) } ?? .nothing
        }
    }

    private static func set(_ path: String, _ value: some Sequence<UInt8>) -> Command {
        var command = Command(.set, TreePath(path))
        command.value = Array(value)
        return command
    }

    private static let methods = Set(["PUT", "POST", "DELETE", "QGET", "SYNC"].map { Data($0.utf8) })

    /// Chooses the operation as etcd does in etcdserver/apply_v2.go.
    private static func effect(of request: Etcdfiles_Request) -> EntryEffect {
        let method = String(decoding: request.method, as: UTF8.self)
        if method == "SYNC" { return .v2(Command(.expire, .root), at: request.time) }
        guard method != "QGET" else { return .nothing }
        // User keys are stored under /1.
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
        let createsNode = [.set, .create, .createInOrder].contains(command.operation)
        command.isDirectory = request.dir && (createsNode || method == "DELETE")
        command.isRecursive = request.recursive
        if !command.isDirectory { command.value = Array(request.val) }
        if request.expiration != 0 { command.expiration = request.expiration }
        if command.operation == .compareAndSwap || command.operation == .compareAndDelete {
            command.previousValue = request.prevValue.isEmpty ? nil : Array(request.prevValue)
            command.previousIndex = request.prevIndex
        }
        command.isRefresh = request.refresh && ![.create, .createInOrder].contains(command.operation)
        return isKey ? .v2(command, at: request.time) : .v2System([command])
    }

    /// Returns nil for a request that changes no key or lease.
    private static func command(_ request: Etcdfiles_InternalRaftRequest) -> MVCCCommand? {
        if request.hasPut { return .operation(.put(put(request.put))) }
        if request.hasDeleteRange { return .operation(.delete(delete(request.deleteRange))) }
        if request.hasTxn { return .operation(.txn(txn(request.txn))) }
        if request.hasCompaction { return .compact(revision: request.compaction.revision) }
        if request.hasLeaseGrant {
            // The log has the TTL as the client sent it. etcd rejects a TTL that is too long, and raises one that is
            // too short.
            let seconds = request.leaseGrant.ttl
            return seconds > 9_000_000_000 ? nil : .grant(lease: request.leaseGrant.id, seconds: max(seconds, 1))
        }
        return request.hasLeaseRevoke ? .revoke(leases: [request.leaseRevoke.id], isExpiry: false) : nil
    }

    private static func put(_ message: Etcdserverpb_PutRequest) -> PutRequest {
        var request = PutRequest(key: Array(message.key), value: Array(message.value))
        request.lease = message.lease
        request.keepsValue = message.ignoreValue
        request.keepsLease = message.ignoreLease
        request.wantsPrevious = message.prevKv
        return request
    }

    private static func delete(_ message: Etcdserverpb_DeleteRangeRequest) -> DeleteRequest {
        var request = DeleteRequest(KeyRange(key: Array(message.key), rangeEnd: Array(message.rangeEnd)))
        request.wantsPrevious = message.prevKv
        return request
    }

    private static func txn(_ message: Etcdserverpb_TxnRequest) -> Txn {
        Txn(
            compares: message.compare.map(compare), success: message.success.compactMap(operation),
            failure: message.failure.compactMap(operation))
    }

    /// A range changes nothing, but its transaction fails without the permission for it, or if its revision is not
    /// available.
    private static func range(_ message: Etcdserverpb_RangeRequest) -> RangeRequest {
        var request = RangeRequest(KeyRange(key: Array(message.key), rangeEnd: Array(message.rangeEnd)))
        request.revision = message.revision
        return request
    }

    private static func operation(_ message: Etcdserverpb_RequestOp) -> MVCC.Operation? {
        switch message.request {
        case .requestPut(let request)?: .put(put(request))
        case .requestDeleteRange(let request)?: .delete(delete(request))
        case .requestTxn(let request)?: .txn(txn(request))
        case .requestRange(let request)?: .range(range(request))
        case nil: nil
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
        id = change.nodeID
        name = context?.name
        peerURLs = context?.peerURLs ?? []
        kind =
            switch change.type {
            case .removeNode: .remove
            case .updateNode: .update
            case .addLearnerNode: .addLearner
            case .addNode, .UNRECOGNIZED: context?.isPromote == true ? .promote : .add
            }
    }
}
