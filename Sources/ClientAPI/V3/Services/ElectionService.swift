import EtcdMessages
import NIOCore
import ReplicaHost
import Revisions

/// `v3electionpb.Election`: the candidate whose key was created first below the name leads; its value is what he proclaims.
final class ElectionService {
    private let core: V3Core
    private let recipes: StoreRecipes

    private static let leaderMissing = V3Error(.unknown, "\"leader\" field must be provided")
    private static let notLeader = V3Error(.unknown, "election: not leader")
    private static let noLeader = V3Error(.unknown, "election: no leader")

    init(_ core: V3Core) {
        self.core = core
        recipes = StoreRecipes(core)
    }

    func campaign(_ request: V3electionpb_CampaignRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        let (name, value) = (Array(request.name), Array(request.value))
        core.lease(request.lease, caller) { [self] result in
            switch result {
            case .failure(let error): answer(.failure(error))
            case .success(let lease): stand(name, value, lease, caller, answer)
            }
        }
    }

    private func stand(_ name: [UInt8], _ value: [UInt8], _ lease: Int64, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        let key = StoreRecipes.key(name, lease: lease)
        recipes.take(key, value: value, lease: lease, caller) { [self] result in
            switch result {
            case .failure(let error): answer(.failure(error))
            case .success((let found, let revision)):
                let created = found?.created ?? revision
                let resign = { [self] in recipes.delete(key, createdAt: created, caller) { _ in } }
                if caller.hasLeft { return resign() }
                caller.farewell = resign
                let wait = { [self] in
                    recipes.waitForEarlier(below: StoreRecipes.prefix(name), createdUpTo: created - 1, caller) { [core] error in
                        if let error { return answer(.failure(error)) }
                        // Of the moment when it stood: so is etcd's.
                        answer(.success(.leadership(name, key, created: created, lease: lease, core.header(revision))))
                    }
                }
                guard let found, found.value != value else { return wait() }
                proclaim(key, value, created: created, lease: lease, caller) { result in
                    guard case .failure(let error) = result else { return wait() }
                    resign()
                    answer(.failure(error))
                }
            }
        }
    }

    func proclaim(_ request: V3electionpb_ProclaimRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        guard request.hasLeader else { return answer(.failure(Self.leaderMissing)) }
        let leader = request.leader
        if leader.key.isEmpty { return answer(.failure(V3Error.keyEmpty.withoutCode)) }
        // Without one the key would stay for ever.
        core.lease(leader.lease, caller) { [self] result in
            switch result {
            case .failure(let error): answer(.failure(error))
            case .success(let lease):
                proclaim(Array(leader.key), Array(request.value), created: leader.rev, lease: lease, caller) { [core] result in
                    answer(result.map { ByteBuffer(header: core.header($0)) })
                }
            }
        }
    }

    private func proclaim(
        _ key: [UInt8], _ value: [UInt8], created: Int64, lease: Int64, _ caller: V3Caller,
        _ body: @escaping (Result<Int64, V3Error>) -> Void
    ) {
        var put = PutRequest(key: key, value: value)
        put.lease = lease
        recipes.change(Txn(compares: [Compare(KeyRange(key), .equal, .created(created))], success: [.put(put)]), caller) { result in
            body(result.flatMap { $0.succeeded ? .success($0.revision) : .failure(Self.notLeader) })
        }
    }

    func resign(_ request: V3electionpb_ResignRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        guard request.hasLeader else { return answer(.failure(Self.leaderMissing)) }
        recipes.delete(Array(request.leader.key), createdAt: request.leader.rev, caller) { [core] result in
            answer(result.map { ByteBuffer(header: core.header($0)) })
        }
    }

    func leader(_ request: V3electionpb_LeaderRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        recipes.read(StoreRecipes.range(below: StoreRecipes.prefix(Array(request.name)), order: .ascending), caller) { [core] result in
            switch result {
            case .failure(let error): answer(.failure(error))
            case .success((nil, _)): answer(.failure(Self.noLeader))
            case .success((let state?, let revision)): answer(.success(.leader(state, core.header(revision))))
            }
        }
    }
}

/// `Election.Observe`: each leader, and each value that he proclaims.
final class ObserveCall: Inlet {
    private let core: V3Core
    private let recipes: StoreRecipes
    private let caller: V3Caller
    private let outlet: any Outlet
    private var prefix: [UInt8]?
    /// The newest value while the client does not read. It skips the values in between, which would otherwise pile up.
    private var unsent: (state: KeyValue, revision: Int64)?

    init(_ core: V3Core, _ caller: V3Caller, _ outlet: any Outlet) {
        self.core = core
        recipes = StoreRecipes(core)
        self.caller = caller
        self.outlet = outlet
    }

    func receive(_ message: ByteBuffer) {
        guard prefix == nil else { return }
        do throws(V3Error) {
            prefix = StoreRecipes.prefix(Array(try V3electionpb_LeaderRequest(decoding: message).name))
            outlet.chargeState(3 * message.readableBytes)
            look()
        } catch {
            outlet.finish(error)
        }
    }

    private func look() {
        guard let prefix, !caller.hasLeft else { return }
        recipes.read(StoreRecipes.range(below: prefix, order: .ascending), caller) { [self] result in
            switch result {
            case .failure(let error): outlet.finish(error)
            case .success((nil, let revision)): waitForSomebody(prefix, since: revision + 1)
            case .success((let state?, let revision)):
                send(state, revision)
                follow(state.key, since: revision + 1)
            }
        }
    }

    private func waitForSomebody(_ prefix: [UInt8], since: Int64) {
        KeyWatch.start(core, KeyRange(prefix, .end(ofPrefix: prefix)), since: since, caller) { [self] news in
            switch news {
            case .ended(let error):
                outlet.finish(error.withoutCode)
                return false
            case .missed:
                look()
                return false
            case .event(let event, _):
                if event.isDeletion { return true }
                send(event.state, event.state.modified)
                follow(event.state.key, since: event.state.modified + 1)
                return false
            }
        }
    }

    private func follow(_ key: [UInt8], since: Int64) {
        KeyWatch.start(core, KeyRange(key), since: since, caller) { [self] news in
            switch news {
            case .ended(let error):
                outlet.finish(error.withoutCode)
                return false
            case .missed:
                look()
                return false
            case .event(let event, let revision):
                if event.isDeletion {
                    look()
                    return false
                }
                send(event.state, revision)
                return true
            }
        }
    }

    func takesMore() {
        guard let (state, revision) = unsent else { return }
        unsent = nil
        send(state, revision)
    }

    private func send(_ state: KeyValue, _ revision: Int64) {
        guard outlet.takesMore else { return unsent = (state, revision) }
        unsent = nil
        outlet.send(.leader(state, core.header(revision)))
        outlet.flush()
    }
}

extension ByteBuffer {
    /// What a winner needs to prove itself (`CampaignResponse`).
    fileprivate static func leadership(_ name: [UInt8], _ key: [UInt8], created: Int64, lease: Int64, _ header: V3Header) -> ByteBuffer {
        var leader = ByteBuffer()
        leader.writeField(1, name)
        leader.writeField(2, key)
        leader.writeField(3, created)
        leader.writeField(4, lease)
        var buffer = ByteBuffer(header: header)
        buffer.writeMessageHead(2, bytes: leader.readableBytes)
        buffer.writeImmutableBuffer(leader)
        return buffer
    }

    fileprivate static func leader(_ state: KeyValue, _ header: V3Header) -> ByteBuffer {
        var buffer = ByteBuffer(header: header)
        buffer.writeKeyValue(2, state)
        return buffer
    }
}
