import APICommon
import EtcdProto
import NIOCore
import ReplicaRuntime

/// `v3lockpb.Lock`. As in etcd, the caller whose key under the lock name was created first holds the lock.
final class LockService {
    private let context: ServiceContext
    private let concurrency: Concurrency

    init(_ context: ServiceContext) {
        self.context = context
        concurrency = Concurrency(context)
    }

    func lock(_ request: V3lockpb_LockRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion) {
        let expired = V3Error(.unknown, "mutex: session is expired")
        concurrency.acquire(
            Array(request.name), lease: request.lease, otherwise: expired, withdrawsAfterError: true, caller
        ) {
            [context] result in
            completion(
                result.map { claim, revision in
                    var buffer = ByteBuffer(header: context.header(revision))
                    buffer.writeField(Field.LockResponse.key, claim.key)
                    return buffer
                })
        }
    }

    func unlock(_ request: V3lockpb_UnlockRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion) {
        if request.key.isEmpty { return completion(.failure(V3Error.keyEmpty.withoutCode)) }
        concurrency.delete(Array(request.key), caller) { [context] result in
            completion(result.map { ByteBuffer(header: context.header($0)) })
        }
    }
}
