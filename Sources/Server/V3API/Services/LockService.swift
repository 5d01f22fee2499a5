import APICommon
import EtcdProto
import MVCC
import NIOCore
import ReplicaRuntime

/// `v3lockpb.Lock`. As in etcd, the caller whose key under the lock name was created first holds the lock.
final class LockService {
    private let context: ServiceContext
    private let concurrency: Concurrency

    /// The TTL of the lease that the server grants when a request names none. Nothing keeps it alive.
    static let leaseSeconds: Int64 = 60

    init(_ context: ServiceContext) {
        self.context = context
        concurrency = Concurrency(context)
    }

    func lock(_ request: V3lockpb_LockRequest, _ caller: V3Caller, _ completion: @escaping UnaryCompletion) {
        guard caller.keepRequest() else { return completion(.failure(.tooManyRequests)) }
        let name = Array(request.name)
        context.resolveLease(request.lease, caller) { [self] result in
            switch result {
            case .failure(let error): completion(.failure(error))
            case .success(let lease): acquire(name, lease, caller, completion)
            }
        }
    }

    private func acquire(_ name: [UInt8], _ lease: Int64, _ caller: V3Caller, _ completion: @escaping UnaryCompletion) {
        concurrency.claim(name, value: [], lease: lease, caller) { [self] result in
            switch result {
            case .failure(let error): completion(.failure(error))
            case .success(let claim):
                concurrency.waitForEarlier(below: claim.prefix, createdUpTo: claim.created - 1, caller) { [self] error in
                    if let error {
                        concurrency.withdraw(claim, caller)
                        return completion(.failure(error))
                    }
                    respond(with: claim, caller, completion)
                }
            }
        }
    }

    private func respond(with claim: Concurrency.Claim, _ caller: V3Caller, _ completion: @escaping UnaryCompletion) {
        let expired = V3Error(.unknown, "mutex: session is expired")
        concurrency.confirmOwnership(of: claim, otherwise: expired, caller) { [context] result in
            completion(
                result.map { revision in
                    var buffer = ByteBuffer(header: context.header(revision))
                    buffer.writeField(2, claim.key)
                    return buffer
                })
        }
    }

    func unlock(_ request: V3lockpb_UnlockRequest, _ caller: V3Caller, _ completion: @escaping UnaryCompletion) {
        if request.key.isEmpty { return completion(.failure(V3Error.keyEmpty.withoutCode)) }
        concurrency.delete(Array(request.key), caller) { [context] result in
            completion(result.map { ByteBuffer(header: context.header($0)) })
        }
    }
}

extension ServiceContext {
    /// Passes the given lease to `body`, or grants a new one if `id` is 0.
    func resolveLease(_ id: Int64, _ caller: V3Caller, _ body: @escaping (Result<Int64, V3Error>) -> Void) {
        if id != 0 { return body(.success(id)) }
        grant(0, seconds: LockService.leaseSeconds, caller) { result in
            switch result {
            case .done(let lease, _): body(.success(lease))
            case .rejected(let error, _): body(.failure(V3Error(error).withoutCode))
            case .denied: body(.failure(V3Error.permissionDenied.withoutCode))
            case .unavailable(let reason): body(.failure(V3Error(reason).withoutCode))
            }
        }
    }
}
