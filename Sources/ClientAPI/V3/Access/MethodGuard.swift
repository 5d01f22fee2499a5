import NIOCore
import ReplicaHost

/// Puts `AccessGate` in front of the handler of one v3 method. Confined to the replica's loop.
struct MethodGuard {
    let core: V3Core
    let rule: AccessRule
    /// etcd 3.5's maintenance service returns authorisation errors with other texts and without their codes.
    var usesMaintenanceErrors = false

    func guarding(_ shape: V3Method.Shape) -> V3Method.Shape {
        if rule == .anyone { return shape }
        switch shape {
        case .unary(let serve):
            return .unary { message, caller, answer in
                if !caller.requiresLeader, core.gate.isOpenToAll(rule) { return serve(message, caller, answer) }
                admit(caller) { error in
                    if let error { answer(.failure(error)) } else { serve(message, caller, answer) }
                }
            }
        case .stream(let open):
            return .stream { caller, outlet in AdmissionInlet(self, caller, outlet) { open(caller, outlet) } }
        }
    }

    /// Calls `then` once, unless the client has left by then.
    func admit(_ caller: V3Caller, then: @escaping (V3Error?) -> Void) {
        if caller.requiresLeader, core.replica.status.leader == 0 { return then(.noLeader) }
        core.gate.admit(caller, rule) { refusal in
            if caller.hasLeft { return }
            switch refusal {
            case nil: then(nil)
            case .denied(let error)?: then(usesMaintenanceErrors ? error.withoutTranslation : error)
            case .unavailable(let reason)?: then(V3Error(reason))
            }
        }
    }
}

/// Admits a stream at its first message, and creates its handler only then. A transport cannot end a call while it opens it.
private final class AdmissionInlet: Inlet {
    private enum State { case new, started, refused }

    private let method: MethodGuard
    private let caller: V3Caller
    private let outlet: any Outlet
    private let handler: LateInlet
    private var state = State.new

    init(_ method: MethodGuard, _ caller: V3Caller, _ outlet: any Outlet, open: @escaping () -> any Inlet) {
        self.method = method
        self.caller = caller
        self.outlet = outlet
        handler = LateInlet(outlet, open)
    }

    func receive(_ message: ByteBuffer) { if start() { handler.receive(message) } }

    func inputEnded() { if start() { handler.inputEnded() } }

    func takesMore() { handler.takesMore() }

    /// - Returns: false if the call has been refused.
    private func start() -> Bool {
        if state == .new {
            state = .started
            admit(mayRetry: true)
        }
        return state != .refused
    }

    private func admit(mayRetry: Bool) {
        method.admit(caller) { [self] error in
            guard let error else { return handler.begin() }
            // The refusal may rest on state that another member has already changed.
            if mayRetry, error.mayBeOld, method.core.mayRefuse {
                return method.core.authority.wait(for: caller) { [self] in admit(mayRetry: false) }
            }
            state = .refused
            outlet.finish(error)
        }
    }
}
