import APICommon
import EtcdProto
import GoCompat
import NIOCore
import ReplicaCore

/// `etcdserverpb.Cluster`. Its response headers have no revision, because the MVCC store is not involved.
final class ClusterService {
    private let context: ServiceContext

    init(_ context: ServiceContext) { self.context = context }

    func list(_ request: Etcdserverpb_MemberListRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion) {
        guard request.linearizable else { return completion(.success(memberListResponse())) }
        let token = context.kv.waitForReadIndex { [self] reason in
            completion(reason.map { .failure(V3Error($0)) } ?? .success(memberListResponse()))
        }
        context.withdraw(token, onCancelOf: caller)
    }

    func add(_ request: Etcdserverpb_MemberAddRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion)
        throws(V3Error)
    {
        let urls = try Self.validatePeerURLs(request.peerUrls)
        let handleResult = { [self] (result: MemberChangeResult) in
            guard case .done(let member?) = result else { return completion(makeResponse(result)) }
            completion(.success(memberListResponse(with: member)))
        }
        if request.isLearner {
            context.cluster.addLearner(peerURLs: urls, completion: handleResult)
        } else {
            context.replica.change(.add(peerURLs: urls, isStarting: false), completion: handleResult)
        }
    }

    func remove(_ request: Etcdserverpb_MemberRemoveRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion)
    {
        change(.remove(request.id), request.id, completion)
    }

    func update(_ request: Etcdserverpb_MemberUpdateRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion)
        throws(V3Error)
    {
        let urls: [String]
        do throws(V3Error) { urls = try Self.validatePeerURLs(request.peerUrls) } catch {
            throw context.replica.members.contains { $0.id == request.id } ? error : .memberNotFound
        }
        change(.update(request.id, peerURLs: urls), request.id, completion)
    }

    func promote(
        _ request: Etcdserverpb_MemberPromoteRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion
    ) {
        let completion: UnaryCompletion = { [context] result in
            switch result {
            case .success: context.metrics.counts.promotions += 1
            case .failure(let error) where [.memberNotFound, .notALearner, .learnerNotReady].contains(error):
                context.metrics.counts.failedPromotions[error.message, default: 0] += 1
            // Other messages vary, and each one would be a series.
            case .failure: context.metrics.counts.failedPromotions["other", default: 0] += 1
            }
            completion(result)
        }
        context.cluster.promote(member: request.id) { [self] result in
            switch result {
            case .done: completion(.success(memberListResponse()))
            case .unknown: completion(.failure(.memberNotFound))
            case .notALearner: completion(.failure(.notALearner))
            case .notInSync: completion(.failure(.learnerNotReady))
            case .rejected(let text): completion(.failure(V3Error(rejection: text)))
            case .unavailable(let reason): completion(.failure(V3Error(reason)))
            }
        }
    }

    private func change(_ change: MemberChange, _ id: UInt64, _ completion: @escaping UnaryCompletion) {
        // 0 is never a member ID.
        if id == 0 { return completion(.failure(.memberNotFound)) }
        context.replica.change(change) { [self] in completion(makeResponse($0)) }
    }

    private func makeResponse(_ result: MemberChangeResult) -> Result<ByteBuffer, V3Error> {
        switch result {
        case .done: .success(memberListResponse())
        case .idExists: .failure(.memberExists)
        case .urlExists: .failure(.peerURLExists)
        case .unknown, .removed: .failure(.memberNotFound)
        case .rejected(let text): .failure(V3Error(rejection: text))
        case .unavailable(let reason): .failure(V3Error(reason))
        }
    }

    private static func validatePeerURLs(_ urls: [String]) throws(V3Error) -> [String] {
        guard (1...MemberURL.maxPeerURLs).contains(urls.count) else { throw .memberURLsInvalid }
        let urls = urls.map(Blanks.trimmed)
        if urls.contains(where: { MemberURL.validationError(ofPeerURL: $0) != nil }) { throw .memberURLsInvalid }
        return urls
    }

    /// Every response of this service is the member list, preceded by the added member if there is one.
    private func memberListResponse(with added: MemberRecord? = nil) -> ByteBuffer {
        let all = context.replica.members.sorted { $0.id < $1.id }.map(Etcdserverpb_Member.init)
        if let added {
            var message = Etcdserverpb_MemberAddResponse()
            message.member = Etcdserverpb_Member(added)
            message.members = all
            return message.encoded(context.header(nil))
        }
        var list = Etcdserverpb_MemberListResponse()
        list.members = all
        return list.encoded(context.header(nil))
    }
}

extension Etcdserverpb_Member {
    init(_ member: MemberRecord) {
        self.init()
        id = member.id
        name = member.name
        isLearner = member.isLearner
        peerUrls = member.peerURLs
        clientUrls = member.clientURLs
    }
}

extension V3Error {
    /// Maps a rejected membership change to the exact etcd error that clients know, since its message carries extra
    /// detail.
    fileprivate init(rejection text: String) {
        let known: [V3Error] = [.tooFewStarted, .unhealthy]
        if let known = known.first(where: { text.hasPrefix($0.message) }) {
            self = known
        } else if text.hasSuffix("too many learner members in cluster") {
            self = .tooManyLearners
        } else {
            self.init(.unavailable, text)
        }
    }
}
