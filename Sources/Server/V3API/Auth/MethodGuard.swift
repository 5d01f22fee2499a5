import APICommon
import NIOCore
import ReplicaCore

/// Puts `AccessGate` in front of the handler of one v3 method. Confined to the event loop.
struct MethodGuard {
    let context: ServiceContext
    let rule: AccessRule
    /// etcd 3.5's maintenance service returns authorization errors with different messages and without their codes. A
    /// later client gets the usual ones, by which it knows to renew its token.
    var usesMaintenanceErrors = false

    func guarding(_ handler: V3Method.Handler) -> V3Method.Handler {
        if rule == .anyone { return handler }
        switch handler {
        case .unary(let serve):
            return .unary { message, caller, completion in
                if !caller.requiresLeader, context.gate.isOpenToAll(rule) { return serve(message, caller, completion) }
                admit(caller) { error in
                    if let error { completion(.failure(error)) } else { serve(message, caller, completion) }
                }
            }
        case .stream(let open):
            return .stream { caller, responseStream in
                AuthorizingRequestStream(self, caller, responseStream) { open(caller, responseStream) }
            }
        }
    }

    /// Calls `then` once, unless the call has been cancelled by then.
    func admit(_ caller: Caller, then: @escaping (V3Error?) -> Void) {
        if let error = context.missingLeaderError(for: caller) { return then(error) }
        context.gate.admit(caller, rule) { rejection in
            if caller.isCancelled { return }
            switch rejection {
            case nil: then(nil)
            case .denied(let error)?:
                then(usesMaintenanceErrors && !caller.expects36Errors ? error.untranslated : error)
            case .unavailable(let reason)?: then(V3Error(reason))
            }
        }
    }
}

/// Authorizes a stream at its first message and only then creates its handler, because a transport cannot end a call
/// while opening it.
private final class AuthorizingRequestStream: RequestStream {
    private enum State { case new, started, rejected }

    private let method: MethodGuard
    private let caller: Caller
    private let responseStream: any ResponseStream
    private let handler: BufferedRequestStream
    private var state = State.new

    init(
        _ method: MethodGuard, _ caller: Caller, _ responseStream: any ResponseStream,
        open: @escaping () -> any RequestStream
    ) {
        self.method = method
        self.caller = caller
        self.responseStream = responseStream
        handler = BufferedRequestStream(caller, responseStream, open)
    }

    func receive(_ message: ByteBuffer) { if start() { handler.receive(message) } }

    func inputEnded() { if start() { handler.inputEnded() } }

    func responsesBecameWritable() { handler.responsesBecameWritable() }

    /// - Returns: False if the call has been rejected.
    private func start() -> Bool {
        if state == .new {
            state = .started
            admit(mayRetry: true)
        }
        return state != .rejected
    }

    private func admit(mayRetry: Bool) {
        method.admit(caller) { [self] error in
            guard let error else { return handler.begin() }
            // The rejection may be based on state that another member has already changed.
            if mayRetry, error.mayBeStale, method.context.mayRejectOnStaleState {
                return method.context.authorizer.catchUp(for: caller, else: reject) { [self] in admit(mayRetry: false) }
            }
            reject(error)
        }
    }

    private func reject(_ error: V3Error) {
        state = .rejected
        responseStream.finish(error)
    }
}
