import EtcdMessages
import NIOCore
import ReplicaHost
import Revisions

/// `etcdserverpb.Maintenance`, but for snapshots.
final class MaintenanceService {
    private let core: V3Core

    init(_ core: V3Core) { self.core = core }

    func status(_ request: Etcdserverpb_StatusRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        let status = core.replica.status
        let bytes = core.cluster.storeBytes
        var message = Etcdserverpb_StatusResponse()
        message.version = core.limits.serverVersion
        (message.dbSize, message.dbSizeInUse) = (Int64(clamping: bytes.total), Int64(clamping: bytes.inUse))
        (message.leader, message.raftTerm) = (status.leader, status.term)
        (message.raftIndex, message.raftAppliedIndex) = (status.commitIndex, status.appliedIndex)
        message.isLearner = core.replica.members.first { $0.id == status.memberID }?.isLearner ?? false
        if status.leader == 0 { message.errors.append(V3Error.noLeader.message) }
        message.errors += core.shownAlarms.map { "memberID:\($0.member) alarm:\($0.kind == .noSpace ? "NOSPACE" : "CORRUPT") " }
        answer(.success(message.encoded(core.header)))
    }

    func alarm(_ request: Etcdserverpb_AlarmRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        // The method's rule covers the list of alarms. A change needs root.
        MethodGuard(core: core, rule: request.action == .get ? .anyone : .root(.linearizable)).admit(caller) { [core] error in
            if let error { return answer(.failure(error)) }
            let kind: MemberAlarm.Kind? =
                switch request.alarm {
                case .nospace: .noSpace
                case .corrupt: .corrupt
                case .none, .UNRECOGNIZED: nil
                }
            let found = core.cluster.alarms.filter { kind == nil || $0.kind == kind }
            if request.action == .get {
                return answer(.success(Self.alarms(core.shownAlarms.filter { kind == nil || $0.kind == kind }, core.header)))
            }
            guard let kind else { return answer(.success(Self.alarms([], core.header))) }
            // Clients that name no member raise and end it for the cluster; it is kept with the first one.
            let member = request.memberID == 0 ? core.replica.members.first?.id ?? 0 : request.memberID
            let alarm = MemberAlarm(member: member, kind: kind)
            if case .UNRECOGNIZED = request.action { return answer(.success(Self.alarms([], core.header))) }
            let isRaised = request.action == .activate
            // It is kept with its member.
            if isRaised, !core.replica.members.contains(where: { $0.id == member }) { return answer(.failure(.memberNotFound)) }
            guard isRaised != found.contains(alarm) else { return answer(.success(Self.alarms(isRaised ? [alarm] : [], core.header))) }
            core.cluster.setAlarm(alarm, isRaised: isRaised) { reason in
                answer(reason.map { .failure(V3Error($0)) } ?? .success(Self.alarms([alarm], core.header)))
            }
        }
    }

    private static func alarms(_ alarms: [MemberAlarm], _ header: V3Header) -> ByteBuffer {
        var message = Etcdserverpb_AlarmResponse()
        message.alarms = alarms.map { alarm in
            var member = Etcdserverpb_AlarmMember()
            (member.memberID, member.alarm) = (alarm.member, alarm.kind == .noSpace ? .nospace : .corrupt)
            return member
        }
        return message.encoded(header)
    }

    /// The space of what is gone comes back by itself; whoever asks wants to see it.
    func defragment(_ request: Etcdserverpb_DefragmentRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        // The answer of etcd has not even a header.
        core.cluster.giveBackSpace { reason in answer(reason.map { .failure(V3Error($0)) } ?? .success(ByteBuffer())) }
    }

    func hash(_ request: Etcdserverpb_HashRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        hash(revision: 0, caller, answer) { found, buffer in buffer.writeField(2, UInt64(found.hash)) }
    }

    func hashKV(_ request: Etcdserverpb_HashKVRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        hash(revision: max(0, request.revision), caller, answer) { found, buffer in
            buffer.writeField(2, UInt64(found.hash))
            buffer.writeField(3, found.compacted)
            buffer.writeField(4, found.revision)
        }
    }

    private func hash(
        revision: Int64, _ caller: V3Caller, _ answer: @escaping UnaryAnswer, _ write: @escaping (RevisionHash, inout ByteBuffer) -> Void
    ) {
        core.cluster.hash(revision: revision) { [core] result in
            answer(
                core.answer(result) { found, header in
                    var buffer = ByteBuffer(header: header)
                    write(found, &buffer)
                    return buffer
                })
        }
    }

    func moveLeader(_ request: Etcdserverpb_MoveLeaderRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        guard core.replica.status.isLeader else { return answer(.failure(.notLeader)) }
        guard core.replica.members.contains(where: { $0.id == request.targetID && !$0.isLearner }) else {
            return answer(.failure(.badTransferee))
        }
        core.cluster.moveLeadership(to: request.targetID) { [core] result in
            switch result {
            case .done: answer(.success(ByteBuffer(header: core.header)))
            case .notLeader: answer(.failure(.notLeader))
            case .badTarget: answer(.failure(.badTransferee))
            case .unavailable(let reason): answer(.failure(V3Error(reason)))
            }
        }
    }

    /// The files of this store are not etcd's: there is no release to go back to.
    func downgrade(_ request: Etcdserverpb_DowngradeRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        answer(.failure(request.action == .cancel ? .noDowngrade : .downgradeTargetInvalid))
    }
}
