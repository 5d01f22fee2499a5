import GRPCTransport
import HTTPTransport
import NIOCore
import ReplicaHost

/// The v3 API over gRPC: hands the messages of each call to whoever serves its method. Confined to the replica's loop.
package final class V3Calls: GRPCResponder {
    /// Where the calls come from.
    package weak var server: GRPCServer?
    /// Nil until the member may serve.
    private var services: V3Services?
    /// Calls that have come before, in their order; each waits no longer than its client.
    private var held: [GRPCCall] = []
    private var isRefusing = false
    /// Calls come in runs of one method.
    private var latest: (path: String, method: V3Method?)?

    private static let heldMax = 1024

    /// What a connection remembers: its client's address as text.
    private final class Client {
        let address: [UInt8]

        init(_ address: [UInt8]) { self.address = address }
    }

    func open(_ services: V3Services) {
        self.services = services
        server?.serve()
        let waiting = held
        held = []
        for call in waiting where !call.isOver { begin(call) }
    }

    /// There will be no member here.
    func refuseAll() {
        isRefusing = true
        server?.serve()
        for call in held { call.refuse(.stopped) }
        held = []
    }

    package func begin(_ call: GRPCCall) {
        guard let services else { return hold(call) }
        if latest?.path != call.path { latest = (call.path, services.methods[call.path]) }
        guard let method = latest?.method else { return call.refuse(.unknownMethod(call.path)) }
        let caller = caller(of: call)
        call.onEnd = { caller.leave() }
        switch method.shape {
        case .unary(let serve):
            call.onInputEnd = { call.refuse(.noRequest) }
            // What it sets now, nobody would take back.
            if call.isOver { return }
            call.onMessage = { [kind = method.kind] message in
                // There is only one.
                call.onInputEnd = nil
                call.onMessage = { _ in }
                call.chargeRequest(bytes: message.readableBytes)
                guard let kind else { return serve(message, caller, Self.answer(to: call, of: caller)) }
                call.whenThereIsRoom(for: message, kind(message)) { serve($0, caller, Self.answer(to: call, of: caller)) }
            }
        case .stream(let open):
            let outlet = CallOutlet(call, caller)
            let inlet = services.open(open, caller, outlet)
            call.onWritable = { inlet.takesMore() }
            call.onMessage = { inlet.receive($0) }
            // A message that came early may have ended it.
            if call.isOver { return }
            call.onInputEnd = { inlet.inputEnded() }
        }
    }

    private static func answer(to call: GRPCCall, of caller: V3Caller) -> UnaryAnswer {
        { result in
            caller.forget()
            switch result {
            case .success(let answer):
                // Something may have been changed: this error leaves that open.
                guard call.hasRoom(for: answer.readableBytes) else { return call.refuse(.timedOut) }
                call.answer(answer)
            case .failure(let error): call.refuse(error)
            }
        }
    }

    private func caller(of call: GRPCCall) -> V3Caller {
        let client: Client
        if let known = call.memory as? Client {
            client = known
        } else {
            client = Client(ClientAddress.text(call.remoteAddress))
            call.memory = client
        }
        let token = call.token ?? call.authorization
        return V3Caller(
            address: client.address, commonName: call.commonName, token: token.map { Array($0.utf8) } ?? [],
            requiresLeader: call.hasLeader == "true")
    }

    private func hold(_ call: GRPCCall) {
        guard !isRefusing else { return call.refuse(.stopped) }
        guard held.count < Self.heldMax else { return call.refuse(.tooManyRequests) }
        held.append(call)
        call.onEnd = { [weak self] in self?.held.removeAll { $0 === call } }
    }
}

extension GRPCCall {
    fileprivate func refuse(_ error: V3Error) { finish(Int(error.code.rawValue), error.message) }
}

/// The answers of a call as its messages.
private final class CallOutlet: Outlet {
    private let call: GRPCCall
    private let caller: V3Caller

    init(_ call: GRPCCall, _ caller: V3Caller) {
        self.call = call
        self.caller = caller
    }

    var takesMore: Bool { call.isWritable }
    func send(_ message: ByteBuffer) { call.send(message) }
    /// What was sent leaves at the end of the loop's turn.
    func flush() {}
    func chargeState(_ bytes: Int) { call.chargeState(bytes) }
    func finish(_ error: V3Error?) {
        caller.ends(error?.code ?? .ok)
        caller.forget()
        call.finish(Int(error?.code.rawValue ?? 0), error?.message ?? "")
    }
}
