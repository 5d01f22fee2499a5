import EtcdMessages
import NIOCore
import ReplicaHost
import Revisions

/// `v3lockpb.Lock`: whoever created his key first below the name holds the lock, as with etcd's recipe.
final class LockService {
    private let core: V3Core
    private let recipes: StoreRecipes

    /// Of a lease that the server makes, and nobody keeps alive.
    static let leaseSeconds: Int64 = 60

    init(_ core: V3Core) {
        self.core = core
        recipes = StoreRecipes(core)
    }

    func lock(_ request: V3lockpb_LockRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        let name = Array(request.name)
        core.lease(request.lease, caller) { [self] result in
            switch result {
            case .failure(let error): answer(.failure(error))
            case .success(let lease): take(name, lease, caller, answer)
            }
        }
    }

    private func take(_ name: [UInt8], _ lease: Int64, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        let key = StoreRecipes.key(name, lease: lease)
        let prefix = StoreRecipes.prefix(name)
        caller.farewell = { [self] in release(key, caller) }
        recipes.take(key, value: [], lease: lease, caller) { [self] result in
            switch result {
            case .failure(let error): answer(.failure(error))
            case .success((let found, let revision)):
                let created = found?.created ?? revision
                // It may have left while its key was on its way into the log.
                if caller.hasLeft { return release(key, caller) }
                recipes.waitForEarlier(below: prefix, createdUpTo: created - 1, caller) { [self] error in
                    if let error {
                        release(key, caller)
                        return answer(.failure(error))
                    }
                    confirm(key, caller, answer)
                }
            }
        }
    }

    /// The lease may have ended while the others had the lock.
    private func confirm(_ key: [UInt8], _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        recipes.read(RangeRequest(KeyRange(key)), caller) { [core] result in
            switch result {
            case .failure(let error): answer(.failure(error))
            case .success((nil, _)): answer(.failure(V3Error(.unknown, "mutex: session is expired")))
            case .success((_?, let revision)):
                var buffer = ByteBuffer(header: core.header(revision))
                buffer.writeField(2, key)
                answer(.success(buffer))
            }
        }
    }

    private func release(_ key: [UInt8], _ caller: V3Caller) { recipes.delete(key, caller) { _ in } }

    func unlock(_ request: V3lockpb_UnlockRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        if request.key.isEmpty { return answer(.failure(V3Error.keyEmpty.withoutCode)) }
        recipes.delete(Array(request.key), caller) { [core] result in
            answer(result.map { ByteBuffer(header: core.header($0)) })
        }
    }
}

extension V3Core {
    /// The lease that was named, or a new one.
    func lease(_ id: Int64, _ caller: V3Caller, _ body: @escaping (Result<Int64, V3Error>) -> Void) {
        if id != 0 { return body(.success(id)) }
        grant(0, seconds: LockService.leaseSeconds, caller) { result in
            switch result {
            case .done(let lease, _): body(.success(lease))
            case .refused(let refusal, _): body(.failure(V3Error(refusal).withoutCode))
            case .denied: body(.failure(V3Error.permissionDenied.withoutCode))
            case .unavailable(let reason): body(.failure(V3Error(reason).withoutCode))
            }
        }
    }
}
