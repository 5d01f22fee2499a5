import APICommon
import EtcdProto
import NIOCore
import ReplicaCore

/// `etcdserverpb.Maintenance`, except for snapshots, which `SnapshotCall` serves.
final class MaintenanceService {
    private let context: ServiceContext

    init(_ context: ServiceContext) { self.context = context }

    func status(_ request: Etcdserverpb_StatusRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion) {
        let status = context.replica.status
        let bytes = context.cluster.storeBytes
        var message = Etcdserverpb_StatusResponse()
        let version = context.version
        message.version = version.server
        if version.isAtLeast(.etcd36) {
            message.storageVersion = version.storage ?? ""
            message.dbSizeQuota = Int64(clamping: context.cluster.maxStoreBytes)
            message.downgradeInfo = Etcdserverpb_DowngradeInfo()
        }
        message.dbSize = Int64(clamping: bytes.total)
        message.dbSizeInUse = Int64(clamping: bytes.inUse)
        message.leader = status.leader
        message.raftTerm = status.appliedTerm
        message.raftIndex = status.commitIndex
        message.raftAppliedIndex = status.appliedIndex
        message.isLearner = context.replica.members.first { $0.id == status.memberID }?.isLearner ?? false
        if status.leader == 0 { message.errors.append(V3Error.noLeader.message) }
        if let fault = status.fault { message.errors.append(V3Error(fault).message) }
        message.errors += context.reportedAlarms.map {
            ($0.member == 0 ? "" : "memberID:\($0.member) ") + "alarm:\($0.kind == .noSpace ? "NOSPACE" : "CORRUPT") "
        }
        completion(.success(message.encoded(context.header)))
    }

    func alarm(_ request: Etcdserverpb_AlarmRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion) {
        // The method's rule covers the list of alarms. A change needs root.
        let method = MethodGuard(context: context, rule: request.action == .get ? .anyone : .root(.linearizable))
        method.admit(caller) { [context] error in
            if let error { return completion(.failure(error)) }
            let kind: MemberAlarm.Kind? =
                switch request.alarm {
                case .nospace: .noSpace
                case .corrupt: .corrupt
                case .none, .UNRECOGNIZED: nil
                }
            func respond(_ alarms: [MemberAlarm]) { completion(.success(Self.alarms(alarms, context.header))) }
            if request.action == .get {
                return respond(context.reportedAlarms.filter { kind == nil || $0.kind == kind })
            }
            guard let kind else { return respond([]) }
            let member = request.memberID
            let alarm = MemberAlarm(member: member, kind: kind)
            if case .UNRECOGNIZED = request.action { return respond([]) }
            let isRaised = request.action == .activate
            // An alarm that names a member is stored with it, so it must exist.
            if isRaised, member != 0, !context.replica.members.contains(where: { $0.id == member }) {
                return completion(.failure(.memberNotFound))
            }
            guard isRaised || context.cluster.alarms.contains(alarm) else { return respond([]) }
            context.cluster.setAlarm(alarm, isRaised: isRaised) { reason in
                completion(reason.map { .failure(V3Error($0)) } ?? .success(Self.alarms([alarm], context.header)))
            }
        }
    }

    private static func alarms(_ alarms: [MemberAlarm], _ header: V3Header) -> ByteBuffer {
        var message = Etcdserverpb_AlarmResponse()
        message.alarms = alarms.map { alarm in
            var member = Etcdserverpb_AlarmMember()
            member.memberID = alarm.member
            member.alarm = alarm.kind == .noSpace ? .nospace : .corrupt
            return member
        }
        return message.encoded(header)
    }

    /// Free space is reclaimed automatically. This call does it now, and erases the remains of deleted values.
    func defragment(
        _ request: Etcdserverpb_DefragmentRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion
    ) {
        caller.waitForTurn(at: context.shared.defragmentations, on: context.loop) { [context] permit in
            context.cluster.reclaimSpace(awaitsCompaction: false) { reason in
                // The work outlives a client that gives up.
                defer { extendLifetime(permit) }
                // etcd's response does not even have a header.
                completion(reason.map { .failure(V3Error($0)) } ?? .success(ByteBuffer()))
            }
        }
    }

    func hash(_ request: Etcdserverpb_HashRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion) {
        hash(revision: 0, caller, completion) { found, buffer in
            buffer.writeField(Field.HashResponse.hash, UInt64(found.hash))
        }
    }

    func hashKV(_ request: Etcdserverpb_HashKVRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion) {
        hash(revision: max(0, request.revision), caller, completion) { found, buffer in
            buffer.writeField(Field.HashKVResponse.hash, UInt64(found.hash))
            // etcd reports -1 until the first compaction.
            buffer.writeField(Field.HashKVResponse.compactRevision, found.compacted > 0 ? found.compacted : -1)
            buffer.writeField(Field.HashKVResponse.hashRevision, found.revision)
        }
    }

    private func hash(
        revision: Int64, _ caller: Caller, _ completion: @escaping UnaryCompletion,
        _ write: @escaping (MVCCHash, inout ByteBuffer) -> Void
    ) {
        caller.waitForTurn(at: context.shared.hashes, on: context.loop) { [context] permit in
            context.cluster.hash(revision: revision) { result in
                // The scan outlives a client that gives up.
                defer { extendLifetime(permit) }
                completion(
                    context.makeResponse(result) { found, header in
                        var buffer = ByteBuffer(header: header)
                        write(found, &buffer)
                        return buffer
                    })
            }
        }
    }

    func moveLeader(
        _ request: Etcdserverpb_MoveLeaderRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion
    ) {
        guard context.replica.status.isLeader else { return completion(.failure(.notLeader)) }
        guard context.replica.members.contains(where: { $0.id == request.targetID && !$0.isLearner }) else {
            return completion(.failure(.badTransferee))
        }
        context.cluster.moveLeadership(to: request.targetID) { [context] result in
            switch result {
            case .done: completion(.success(ByteBuffer(header: context.header)))
            case .notLeader: completion(.failure(.notLeader))
            case .badTarget: completion(.failure(.badTransferee))
            case .unavailable(let reason): completion(.failure(V3Error(reason)))
            }
        }
    }

    /// The files are not in etcd's format, so there is no release to downgrade to.
    func downgrade(_ request: Etcdserverpb_DowngradeRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion)
    {
        completion(.failure(request.action == .cancel ? .noDowngrade : .downgradeTargetInvalid))
    }
}
