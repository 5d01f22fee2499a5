import APICommon
import Fairness
import GRPCTransport
import HTTPTransport
import NIOCore
import ReplicaRuntime

/// The v3 API over gRPC: dispatches the messages of each call to its method's handler. Confined to the event loop.
package final class GRPCRouter: GRPCResponder {
    /// The server that delivers the calls.
    package weak var server: GRPCServer?
    /// Nil until the member is ready.
    private var services: V3Services?
    /// Calls that arrived before the member was ready. The memory budget counts them. A call is removed when its client cancels it.
    private var queued = FairQueue<SocketAddress?, GRPCCall>()
    private var isRejecting = false
    /// The last method looked up, since consecutive calls usually use the same one.
    private var latest: (path: String, method: V3Method?)?

    package init() {}

    /// Per-connection cache of the client's address as a string.
    private final class Client {
        let address: [UInt8]

        init(_ address: [UInt8]) { self.address = address }
    }

    package func startServing(_ services: V3Services) {
        self.services = services
        server?.serve()
        while let call = queued.popFirst() { if !call.isClosed { begin(call) } }
    }

    /// Rejects all queued and future calls, because this process will not become a member.
    package func rejectAll() {
        isRejecting = true
        server?.serve()
        for call in queued.removeAll() { call.reject(.stopped) }
    }

    package func begin(_ call: GRPCCall) {
        guard let services else { return enqueue(call) }
        if latest?.path != call.path { latest = (call.path, services.methods[call.path]) }
        guard let method = latest?.method else { return call.reject(.unknownMethod(call.path)) }
        let caller = caller(of: call)
        if !caller.token.isEmpty, !call.account.isAuthenticated {
            // Otherwise the connection would count as anonymous while a large first request arrives.
            let (authorizer, probe) = (services.context.authorizer, self.caller(of: call))
            if !authorizer.needsVerification(probe) { try? authorizer.identify(probe) }
        }
        call.onEnd = { caller.cancel() }
        switch method.handler {
        case .unary(let serve):
            call.onInputEnd = { call.reject(.noRequest) }
            // If the call has already ended, a handler set now would never be cleared.
            if call.isClosed { return }
            call.onMessage = { [classify = method.classify] message in
                // A unary call has only one message.
                call.onInputEnd = nil
                call.onMessage = { _ in }
                call.chargeRequest(bytes: message.readableBytes)
                guard let classify else { return serve(message, caller, Self.makeCompletion(to: call, of: caller)) }
                call.whenAdmitted(for: message, classify(message)) {
                    serve($0, caller, Self.makeCompletion(to: call, of: caller))
                }
            }
        case .stream(let open):
            let responseStream = GRPCResponseStream(call, caller)
            let requestStream = services.open(open, caller, responseStream)
            call.onWritable = { requestStream.responsesBecameWritable() }
            call.onMessage = { requestStream.receive($0) }
            // A message that was already buffered may have ended the call.
            if call.isClosed { return }
            call.onInputEnd = { requestStream.inputEnded() }
        }
    }

    private static func makeCompletion(to call: GRPCCall, of caller: V3Caller) -> UnaryCompletion {
        { result in
            caller.clearCancelHandlers()
            switch result {
            case .success(let response):
                let reservation = caller.reservation.take()
                // The request may have taken effect, which a timeout error allows for.
                guard reservation != nil || call.account.maySend(response.readableBytes) else {
                    caller.report?.error = V3Error.timedOut.message
                    return call.reject(.timedOut)
                }
                call.respond(response)
                if !call.isClosed { call.reservation = reservation }
                if !call.isClosed, let report = caller.report.take() { call.onSent = report.finish }
            case .failure(let error): call.reject(error)
            }
        }
    }

    private func caller(of call: GRPCCall) -> V3Caller {
        let client: Client
        if let cached = call.responderState as? Client {
            client = cached
        } else {
            client = Client(ClientAddress.text(call.remoteAddress))
            call.responderState = client
        }
        let token = call.token ?? call.authorization
        let caller = V3Caller(
            address: client.address, commonName: call.commonName, token: token.map { Array($0.utf8) } ?? [],
            requiresLeader: call.hasLeader == "true")
        (caller.apiVersion, caller.account) = (call.clientAPIVersion, call.account)
        return caller
    }

    private func enqueue(_ call: GRPCCall) {
        guard !isRejecting else { return call.reject(.stopped) }
        let ticket = queued.append(call, from: call.remoteAddress)
        call.onEnd = { [weak self] in self?.queued.remove(ticket) }
    }
}

extension GRPCCall {
    fileprivate func reject(_ error: V3Error) { finish(Int(error.code.rawValue), error.message) }
}

/// Sends the responses of a streaming call as gRPC messages.
private final class GRPCResponseStream: ResponseStream {
    private let call: GRPCCall
    private let caller: V3Caller

    init(_ call: GRPCCall, _ caller: V3Caller) {
        self.call = call
        self.caller = caller
    }

    var isWritable: Bool { call.isWritable }
    func send(_ message: ByteBuffer) {
        caller.recordSent(message)
        // The transport ends the call if its client stalls while it holds a reservation.
        if let reservation = caller.reservation, call.reservation !== reservation, !call.isClosed {
            call.reservation = reservation
        }
        call.send(message)
    }
    /// Messages are flushed at the end of the event-loop tick.
    func flush() {}
    func chargeState(_ bytes: Int) { call.chargeState(bytes) }
    func pauseRequests() { call.pauseInput() }
    func resumeRequests() { call.resumeInput() }
    func finish(_ error: V3Error?) {
        caller.recordEnd(error)
        caller.clearCancelHandlers()
        call.finish(Int(error?.code.rawValue ?? 0), error?.message ?? "")
    }
}
