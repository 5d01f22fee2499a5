import EtcdMessages
import NIOCore
import ReplicaHost

/// `etcdserverpb.Cluster`. Its headers tell no revision: the store is not asked.
final class ClusterService {
    private let core: V3Core

    init(_ core: V3Core) { self.core = core }

    func list(_ request: Etcdserverpb_MemberListRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        guard request.linearizable else { return answer(.success(members())) }
        let token = core.revisions.catchUp { [self] reason in answer(reason.map { .failure(V3Error($0)) } ?? .success(members())) }
        core.withdraw(token, whenLeft: caller)
    }

    func add(_ request: Etcdserverpb_MemberAddRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        do throws(V3Error) {
            let urls = try Self.checked(request.peerUrls)
            let told = { [self] (result: MemberChangeResult) in
                guard case .done(let member?) = result else { return answer(changed(result)) }
                answer(.success(members(with: member)))
            }
            if request.isLearner {
                core.cluster.addLearner(peerURLs: urls, answer: told)
            } else {
                core.replica.change(.add(peerURLs: urls, isStarting: false), answer: told)
            }
        } catch {
            answer(.failure(error))
        }
    }

    func remove(_ request: Etcdserverpb_MemberRemoveRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        change(.remove(request.id), request.id, caller, answer)
    }

    func update(_ request: Etcdserverpb_MemberUpdateRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        do throws(V3Error) {
            let urls: [String]
            do throws(V3Error) { urls = try Self.checked(request.peerUrls) } catch {
                throw core.replica.members.contains { $0.id == request.id } ? error : .memberNotFound
            }
            change(.update(request.id, peerURLs: urls), request.id, caller, answer)
        } catch {
            answer(.failure(error))
        }
    }

    func promote(_ request: Etcdserverpb_MemberPromoteRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        core.cluster.promote(member: request.id) { [self] result in
            switch result {
            case .done: answer(.success(members()))
            case .unknown: answer(.failure(.memberNotFound))
            case .notALearner: answer(.failure(.notALearner))
            case .notInSync: answer(.failure(.learnerNotReady))
            case .refused(let text): answer(.failure(V3Error(refusal: text)))
            case .unavailable(let reason): answer(.failure(V3Error(reason)))
            }
        }
    }

    private func change(_ change: MemberChange, _ id: UInt64, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        // 0 is no identity; nobody has it.
        if id == 0 { return answer(.failure(.memberNotFound)) }
        core.replica.change(change) { [self] in answer(changed($0)) }
    }

    private func changed(_ result: MemberChangeResult) -> Result<ByteBuffer, V3Error> {
        switch result {
        case .done: .success(members())
        case .idExists: .failure(.memberExists)
        case .urlExists: .failure(.peerURLExists)
        case .unknown, .removed: .failure(.memberNotFound)
        case .refused(let text): .failure(V3Error(refusal: text))
        case .unavailable(let reason): .failure(V3Error(reason))
        }
    }

    private static func checked(_ urls: [String]) throws(V3Error) -> [String] {
        let urls = urls.map(PeerURL.trimmed)
        if urls.isEmpty || urls.contains(where: { PeerURL.refusal($0) != nil }) { throw .memberURLsInvalid }
        return urls
    }

    /// All answers of this service are alike: the members, behind the one that was added if there is one.
    private func members(with added: MemberRecord? = nil) -> ByteBuffer {
        var message = Etcdserverpb_MemberAddResponse()
        if let added { message.member = Etcdserverpb_Member(added) }
        let all = core.replica.members.sorted { $0.id < $1.id }.map(Etcdserverpb_Member.init)
        if added != nil {
            message.members = all
            return message.encoded(core.header(nil))
        }
        var list = Etcdserverpb_MemberListResponse()
        list.members = all
        return list.encoded(core.header(nil))
    }
}

extension Etcdserverpb_Member {
    init(_ member: MemberRecord) {
        self.init()
        (id, name, isLearner) = (member.id, member.name, member.isLearner)
        (peerUrls, clientUrls) = (member.peerURLs, member.clientURLs)
    }
}

extension V3Error {
    /// What the membership refuses comes with more words than clients know.
    fileprivate init(refusal text: String) {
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
