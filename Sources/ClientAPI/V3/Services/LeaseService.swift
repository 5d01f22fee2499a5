import EtcdMessages
import NIOCore
import ReplicaHost
import Revisions

/// `etcdserverpb.Lease` but for keep-alives (spec v3.md §5).
final class LeaseService {
    private let core: V3Core

    /// Seconds.
    static let secondsMax: Int64 = 9_000_000_000

    init(_ core: V3Core) { self.core = core }

    func grant(_ message: ByteBuffer, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        do throws(V3Error) {
            var (seconds, id): (Int64, Int64) = (0, 0)
            var reader = ProtobufReader(message)
            while let (field, value) = try reader.next() {
                if field == 1 { seconds = value.signed }
                if field == 2 { id = value.signed }
            }
            try core.checkAlarms(adds: 0)
            if seconds > Self.secondsMax { throw .leaseTooLong }
            grant(id, seconds: max(seconds, core.leaseSecondsMin), caller, answer)
        } catch {
            answer(.failure(error))
        }
    }

    private func grant(_ id: Int64, seconds: Int64, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        core.grant(id, seconds: seconds, caller) { [core] result in
            answer(
                core.answer(result) { id, header in
                    var buffer = ByteBuffer(header: header)
                    buffer.writeField(2, id)
                    buffer.writeField(3, seconds)
                    return buffer
                })
        }
    }

    func revoke(_ request: Etcdserverpb_LeaseRevokeRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        do throws(V3Error) {
            if request.id == 0 { throw .leaseNotFound }
            try core.checkAlarms(adds: nil)
        } catch {
            return answer(.failure(error))
        }
        // Apply checks the rights too, but a revoke in the leader's log already suspends the lease's renewal and expiry.
        core.leaseRights.check(caller, may: .write, leases: [request.id]) { [core] error in
            if let error { return answer(.failure(error)) }
            let token = core.revisions.propose(.revoke(leases: [request.id], isExpiry: false), client: caller.client) { result in
                answer(core.answer(result) { _, header in ByteBuffer(header: header) })
            }
            core.withdraw(token, whenLeft: caller)
        }
    }

    func timeToLive(_ request: Etcdserverpb_LeaseTimeToLiveRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        core.revisions.timeToLive(lease: request.id, withKeys: request.keys) { [core] result in
            switch result {
            case .failure(let reason): answer(.failure(V3Error(reason)))
            case .success(let time?) where !time.keys.allSatisfy({ core.authority.mayStillRead(caller.identity, KeyRange($0)) }):
                answer(.failure(.permissionDenied))
            case .success(let time):
                var buffer = ByteBuffer(header: core.header)
                buffer.writeField(2, request.id)
                buffer.writeField(3, time?.leftSeconds ?? -1)
                buffer.writeField(4, time?.grantedSeconds ?? 0)
                for key in time?.keys ?? [] { buffer.writeField(5, key) }
                answer(.success(buffer))
            }
        }
    }

    func leases(_ request: Etcdserverpb_LeaseLeasesRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        // The list is linearizable: another member may have acknowledged a grant or a revoke that is not applied here yet.
        let token = core.revisions.catchUp { [self] failure in
            if let failure { answer(.failure(V3Error(failure))) } else { listAppliedLeases(caller, answer) }
        }
        core.withdraw(token, whenLeft: caller)
    }

    private func listAppliedLeases(_ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        let leases = core.revisions.leases
        core.leaseRights.check(caller, may: .read, leases: leases[...]) { [core] error in
            if let error { return answer(.failure(error)) }
            var buffer = ByteBuffer(header: core.header)
            for lease in leases {
                buffer.writeMessageHead(2, bytes: ProtobufSize.field(lease))
                buffer.writeField(1, lease)
            }
            answer(.success(buffer))
        }
    }
}

extension V3Core {
    /// What a lease has at least: one and a half election time-outs, so that none ends while a leader is looked for.
    var leaseSecondsMin: Int64 { Int64((replica.status.electionTimeoutMilliseconds * 3 / 2 + 999) / 1000) }

    /// - Parameter id: 0: one that nobody has.
    /// - Parameter answer: with the id.
    func grant(_ id: Int64, seconds: Int64, _ caller: V3Caller, _ answer: @escaping (RevisionResult<Int64>) -> Void) {
        let chosen = id == 0 ? Int64.random(in: 1...Int64.max) : id
        let token = revisions.propose(.grant(lease: chosen, seconds: seconds), client: caller.client) { [self] result in
            switch result {
            case .done(_, let revision): answer(.done(chosen, revision: revision))
            // Chance has picked one of somebody else.
            case .refused(.leaseExists, _) where id == 0: grant(0, seconds: seconds, caller, answer)
            case .refused(let refusal, let revision): answer(.refused(refusal, revision: revision))
            case .denied: answer(.denied)
            case .unavailable(let reason): answer(.unavailable(reason))
            }
        }
        withdraw(token, whenLeft: caller)
    }
}

/// `Lease.LeaseKeepAlive`: answers in the order of the requests, however long each takes.
final class KeepAliveCall: Inlet {
    private struct Asked {
        let lease: Int64
        var seconds: Int64?
    }

    private let core: V3Core
    private let caller: V3Caller
    private let outlet: any Outlet
    private var asked: [Asked] = []
    /// Number of the first of `asked`.
    private var first = 0
    private var isInputOver = false
    private var hasEnded = false

    /// Requests without answer; more end the call.
    private static let askedMax = 10_000
    /// The approximate memory of one of them, here and in the replica.
    private static let bytesPerRequest = 256

    init(_ core: V3Core, _ caller: V3Caller, _ outlet: any Outlet) {
        self.core = core
        self.caller = caller
        self.outlet = outlet
    }

    func receive(_ message: ByteBuffer) {
        if hasEnded { return }
        do throws(V3Error) {
            var lease: Int64 = 0
            var reader = ProtobufReader(message)
            while let (field, value) = try reader.next() { if field == 1 { lease = value.signed } }
            // A stream cannot be given a new token, and its leases would end with it.
            let isKnown = try core.authority.isStillKnown(caller)
            try core.authorize(caller, isKnown ? .anybody : .known)
            guard asked.count < Self.askedMax else { throw .tooManyRequests }
            let number = first + asked.count
            asked.append(Asked(lease: lease))
            outlet.chargeState(Self.bytesPerRequest)
            core.leaseRights.check(caller, may: .write, leases: [lease]) { [weak self, lease] error in
                guard let self, !hasEnded else { return }
                if let error { return finish(error) }
                core.revisions.keepAlive(lease: lease) { [weak self] in self?.take($0, number) }
            }
        } catch {
            finish(error)
        }
    }

    func inputEnded() {
        isInputOver = true
        if asked.isEmpty { finish(nil) }
    }

    private func take(_ result: Result<LeaseTime?, Unavailable>, _ number: Int) {
        if hasEnded || caller.hasLeft { return }
        switch result {
        case .failure(let reason): return finish(V3Error(reason))
        // Of a lease that is not there nothing is left.
        case .success(let time): asked[number - first].seconds = time?.grantedSeconds ?? 0
        }
        while let next = asked.first, let seconds = next.seconds {
            asked.removeFirst()
            first += 1
            outlet.chargeState(-Self.bytesPerRequest)
            var answer = ByteBuffer(header: core.header)
            answer.writeField(2, next.lease)
            answer.writeField(3, seconds)
            outlet.send(answer)
        }
        if isInputOver, asked.isEmpty { finish(nil) } else { outlet.flush() }
    }

    private func finish(_ error: V3Error?) {
        if hasEnded { return }
        hasEnded = true
        outlet.finish(error)
    }
}
