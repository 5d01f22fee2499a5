import HTTPTransport
import NIOCore
import ReplicaHost
import Revisions

/// What a call wants to do, for `authorize`.
enum V3Act {
    /// Everything in it, whichever way a transaction goes.
    case operation(Operation)
    /// Nobody is asked who he is.
    case anybody
    /// What belongs to no key, and everybody who is known may do.
    case known
}

/// What the services need of a replica.
typealias V3Replica = ReplicaDoor & RevisionDoor & OperatorDoor & RangeAccessDoor

/// What all services of the v3 API share. Confined to the replica's loop.
final class V3Core {
    let replica: any ReplicaDoor
    let revisions: any RevisionDoor
    let cluster: any OperatorDoor
    let authority: V3Authority
    let gate: AccessGate
    let leaseRights: LeaseRights
    let limits: V3Limits
    /// The listeners' budget, once there is one.
    var budget: MemoryBudget
    let loop: any EventLoop

    /// - Parameter desk: looks at passwords, for all APIs one after the other.
    init(
        _ door: any V3Replica, limits: V3Limits, policy: AccessPolicy = AccessPolicy(), desk: PasswordDesk, loop: any EventLoop
    ) {
        replica = door
        revisions = door
        cluster = door
        authority = V3Authority(door, door, desk: desk, key: limits.tokenKey, policy: policy)
        gate = AccessGate(door, authority: authority, desk: desk)
        leaseRights = LeaseRights(door)
        self.limits = limits
        budget = MemoryBudget(loop: loop)
        self.loop = loop
    }

    /// - Parameter revision: nil where the store is not asked.
    func header(_ revision: Int64?) -> V3Header {
        let origin = replica.origin
        return V3Header(cluster: origin.clusterID, member: origin.memberID, revision: revision ?? 0, term: origin.term)
    }

    /// With the newest revision.
    var header: V3Header { header(revisions.revisions.current) }

    func authorize(_ caller: V3Caller, _ act: V3Act) throws(V3Error) {
        if caller.requiresLeader, replica.status.leader == 0 { throw .noLeader }
        try authority.authorize(caller, act)
    }

    /// What `operation` finds, if the caller may still see it then.
    func read(_ operation: Operation, isSerializable: Bool, _ caller: V3Caller, _ answer: @escaping (RevisionResult<OperationResult>) -> Void) {
        let token = revisions.read(operation, isSerializable: isSerializable) { [authority] result in
            if case .done = result, !authority.mayStillRead(caller, operation) { return answer(.denied) }
            answer(result)
        }
        withdraw(token, whenLeft: caller)
    }

    /// Somebody may have no right to what he asks for, or there is an alarm; and this member can learn whether that is still so.
    var mayRefuse: Bool {
        let isAuthenticationOn = authority.access.isRangeAccessEnabled || replica.isAccessEnabled
        return (isAuthenticationOn || !cluster.alarms.isEmpty) && replica.status.leader != 0
    }

    /// Before a change.
    ///
    /// - Parameter adds: bytes by which it makes the store larger, which may be as large as it may be; nil: it does not.
    func checkAlarms(adds bytes: Int?) throws(V3Error) {
        for alarm in cluster.alarms {
            if alarm.kind == .corrupt { throw .corrupt }
            if bytes != nil { throw .noSpace }
        }
        if let bytes, !cluster.mayGrow(by: bytes) { throw .noSpace }
    }
}

/// What the operator chose about the v3 API.
package struct V3Limits: Sendable {
    /// Bytes of a request that changes something (`--max-request-bytes`).
    package var requestBytesMax = 3 << 19
    /// Operations in each list of a transaction (`--max-txn-ops`).
    package var operationsMax = 128
    package var keptHistory = KeptHistory.all
    /// `/metrics` is to tell how long calls take (`--metrics`).
    package var isTimed = false
    /// The etcd release that clients are told (`Status`, `/version`).
    package var serverVersion = "3.5.24"
    /// Signs the tokens; nil: they are random, and the log tells all members whose they are (`--auth-token`).
    package var tokenKey: TokenKey?

    package init() {}

    /// Bytes of a message that is read at all.
    package var messageBytesMax: Int { requestBytesMax + 512 << 10 }
}
