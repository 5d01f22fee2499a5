import APICommon
import EtcdProto
import FoundationEssentials
import MVCC
import NIOCore
import ReplicaRuntime

/// `v3electionpb.Election`. The candidate whose key under the election name was created first is the leader, and that
/// key holds the proclaimed value.
final class ElectionService {
    private let context: ServiceContext
    private let concurrency: Concurrency

    private static let leaderMissing = V3Error(.unknown, "\"leader\" field must be provided")
    private static let notLeader = V3Error(.unknown, "election: not leader")
    private static let noLeader = V3Error(.unknown, "election: no leader")

    init(_ context: ServiceContext) {
        self.context = context
        concurrency = Concurrency(context)
    }

    func campaign(_ request: V3electionpb_CampaignRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion) {
        let name = Array(request.name)
        concurrency.acquire(name, value: Array(request.value), lease: request.lease, otherwise: Self.notLeader, caller)
        {
            [context] result in
            completion(
                result.map { claim, _ in
                    var response = V3electionpb_CampaignResponse()
                    response.leader.name = Data(name)
                    response.leader.key = Data(claim.key)
                    response.leader.rev = claim.created
                    response.leader.lease = claim.lease
                    // As in etcd, the header has the revision at which the campaign started.
                    return response.encoded(context.header(claim.revision))
                })
        }
    }

    func proclaim(_ request: V3electionpb_ProclaimRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion) {
        guard request.hasLeader else { return completion(.failure(Self.leaderMissing)) }
        let leader = request.leader
        if leader.key.isEmpty { return completion(.failure(V3Error.keyEmpty.withoutCode)) }
        // Without a lease, the key would never expire.
        concurrency.resolveLease(leader.lease, caller, else: completion) { [concurrency, context] lease in
            var put = PutRequest(key: Array(leader.key), value: Array(request.value))
            put.lease = lease
            let txn = Txn(compares: [Compare(KeyRange(put.key), .equal, .created(leader.rev))], success: [.put(put)])
            concurrency.change(txn, caller) { result in
                let revision = result.flatMap { $0.succeeded ? .success($0.revision) : .failure(Self.notLeader) }
                completion(revision.map { ByteBuffer(header: context.header($0)) })
            }
        }
    }

    func resign(_ request: V3electionpb_ResignRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion) {
        guard request.hasLeader else { return completion(.failure(Self.leaderMissing)) }
        if request.leader.key.isEmpty { return completion(.failure(V3Error.keyEmpty.withoutCode)) }
        concurrency.delete(Array(request.leader.key), createdAt: request.leader.rev, caller) { [context] result in
            completion(result.map { ByteBuffer(header: context.header($0)) })
        }
    }

    func leader(_ request: V3electionpb_LeaderRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion) {
        concurrency.read(Concurrency.range(below: Concurrency.prefix(Array(request.name)), order: .ascending), caller) {
            [context] result in
            switch result {
            case .failure(let error): completion(.failure(error))
            case .success((nil, _)): completion(.failure(Self.noLeader))
            case .success((let state?, let revision)): completion(.success(.leader(state, context.header(revision))))
            }
        }
    }
}

/// `Election.Observe`: streams each new leader and each value that it proclaims.
final class ObserveCall: RequestStream {
    private let context: ServiceContext
    private let concurrency: Concurrency
    private let caller: Caller
    private let responseStream: any ResponseStream
    private var hasRequest = false
    private var prefix: [UInt8]?
    private let admission: EventAdmission
    /// Whether a value could not be sent. The call then keeps and watches nothing, and reads the latest value when it
    /// can send.
    private var isBehind = false

    init(_ context: ServiceContext, _ caller: Caller, _ responseStream: any ResponseStream) {
        self.context = context
        concurrency = Concurrency(context)
        self.caller = caller
        self.responseStream = responseStream
        admission = EventAdmission(caller, responseStream, loop: context.loop)
    }

    func receive(_ message: ByteBuffer) {
        guard !exchange(&hasRequest, with: true) else { return }
        do throws(V3Error) {
            prefix = Concurrency.prefix(Array(try V3electionpb_LeaderRequest(decoding: message).name))
            guard caller.keepRequest() else { throw .tooManyRequests }
            readLeader()
        } catch {
            responseStream.finish(error)
        }
    }

    /// An empty body is a request without fields.
    func inputEnded() { receive(ByteBuffer()) }

    private func readLeader() {
        guard let prefix, !caller.isCancelled else { return }
        concurrency.read(Concurrency.range(below: prefix, order: .ascending), caller) { [self] result in
            switch result {
            case .failure(let error): responseStream.finish(error)
            case .success((nil, let revision)): waitForCandidate(prefix, since: revision + 1)
            case .success((let state?, let revision)):
                if send(state, revision) { watchLeader(state.key, since: revision + 1) }
            }
        }
    }

    private func waitForCandidate(_ prefix: [UInt8], since: Int64) {
        admission.release()
        KeyWatch.start(context, KeyRange(prefix, .end(ofPrefix: prefix)), since: since, caller) { [self] update in
            switch update {
            case .ended(let error): responseStream.finish(error.withoutCode)
            case .missed: readLeader()
            case .event(let event, _):
                if event.isDeletion { return true }
                if send(event.state, event.state.modified) {
                    watchLeader(event.state.key, since: event.state.modified + 1)
                }
            }
            return false
        }
    }

    private func watchLeader(_ key: [UInt8], since: Int64) {
        KeyWatch.start(context, KeyRange(key), since: since, caller) { [self] update in
            switch update {
            case .ended(let error): responseStream.finish(error.withoutCode)
            case .event(let event, let revision) where !event.isDeletion: return send(event.state, revision)
            case .event, .missed: readLeader()
            }
            return false
        }
    }

    func responsesBecameWritable() { if exchange(&isBehind, with: false) { readLeader() } }

    private func send(_ state: KeyValue, _ revision: Int64) -> Bool {
        isBehind = !admission.admits(state.bytes, orResumes: self)
        if isBehind { return false }
        responseStream.send(.leader(state, context.header(revision)))
        responseStream.flush()
        admission.release()
        return true
    }
}

extension ByteBuffer {
    fileprivate static func leader(_ state: KeyValue, _ header: V3Header) -> ByteBuffer {
        var buffer = ByteBuffer(header: header)
        buffer.writeKeyValue(Field.LeaderResponse.kv, state)
        return buffer
    }
}
