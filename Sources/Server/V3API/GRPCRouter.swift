import APICommon
import GRPCTransport
import HTTPTransport
import NIOCore
import Primitives
import ReplicaRuntime

/// The v3 API over gRPC: dispatches the messages of each call to its method's handler. Confined to the event loop.
package final class GRPCRouter: GRPCResponder {
    /// The server that delivers the calls.
    package weak var server: GRPCServer?
    /// Nil until the member is ready.
    private var services: V3Services?
    /// Calls that arrived before the member was ready. The memory budget counts them. A call is removed when its client
    /// cancels it.
    private var queued = FairQueue<SocketAddress?, GRPCCall>()
    private var isRejecting = false
    /// The last method looked up, since consecutive calls usually use the same one.
    private var latest: (path: String, method: V3Method?)?

    package init() {}

    /// The values that the calls of a connection usually have in common.
    private final class Client {
        let address: [UInt8]
        /// The last token, and its user as of an `authVersion`.
        var token: (text: String, bearer: BearerToken?) = ("", nil)
        var user: (name: [UInt8], version: UInt64)?

        /// The memory budget does not count what an idle connection keeps. A JWT with an RSA key of 8,192 bits fits.
        static let maxKeptTokenBytes = 2048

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

    package func knownUser(of call: GRPCCall) -> [UInt8]? {
        guard let context = services?.context, context.publishHasUsers() else { return nil }
        let client = client(of: call)
        let version = context.replica.authVersion
        if client.user?.version != version, let token = client.token.bearer {
            client.user = context.gate.knownUser(of: token.header, from: client.address).map { ($0, version) }
        }
        return client.user?.name
    }

    package func begin(_ call: GRPCCall) {
        guard let services else { return enqueue(call) }
        if latest?.path != call.path { latest = (call.path, services.methods[call.path]) }
        guard let method = latest?.method else { return call.reject(.unknownMethod(call.path)) }
        let caller = caller(of: call)
        call.onEnd = { caller.cancel() }
        switch method.handler {
        case .unary(let serve):
            call.onInputEnd = { call.reject(.noRequest) }
            // If the call has already ended, a handler set now would never be cleared.
            if call.isClosed { return }
            call.isUnary = true
            call.onMessage = { message in
                call.onInputEnd = nil
                // With credentials it may wait for their check, and a slice would retain the whole read buffer.
                let isCopied = !caller.token.isEmpty && message.storageCapacity > 2 * message.readableBytes
                serve(
                    isCopied ? ByteBuffer(bytes: message.readableBytesView) : message, caller,
                    Self.makeCompletion(to: call, of: caller))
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

    private static func makeCompletion(to call: GRPCCall, of caller: Caller) -> UnaryCompletion {
        { result in
            caller.clearCancelHandlers()
            switch result {
            case .success(let response):
                call.account.release(.request)
                let report = caller.report.take()
                // The report must not keep the request.
                report?.summarize()
                call.respond(response, sent: report?.finish)
                call.account.release(.response)
            case .failure(let error): call.reject(error)
            }
        }
    }

    private func client(of call: GRPCCall) -> Client {
        let token = call.token ?? call.authorization ?? ""
        let client: Client
        if token.utf8.count > Client.maxKeptTokenBytes {
            client = Client(ClientAddress.text(call.remoteAddress))
        } else if let cached = call.responderState as? Client {
            client = cached
        } else {
            client = Client(ClientAddress.text(call.remoteAddress))
            call.responderState = client
        }
        if token != client.token.text {
            client.token = (token, BearerToken(header: Array(token.utf8)))
            client.user = nil
        }
        return client
    }

    private func caller(of call: GRPCCall) -> Caller {
        let client = client(of: call)
        let caller = Caller(
            address: client.address, commonName: call.commonName, bearer: client.token.bearer,
            requiresLeader: call.requiresLeader)
        caller.apiVersion = call.clientAPIVersion
        caller.account = call.account
        return caller
    }

    private func enqueue(_ call: GRPCCall) {
        guard !isRejecting else { return call.reject(.stopped) }
        let ticket = queued.append(call, from: call.remoteAddress)
        call.onEnd = { [weak self] in self?.queued.remove(ticket) }
    }
}

extension GRPCCall {
    fileprivate func reject(_ error: V3Error) {
        finish(GRPCStatus(code: Int(error.code.rawValue), message: error.message))
    }
}

/// Sends the responses of a streaming call as gRPC messages.
private final class GRPCResponseStream: ResponseStream {
    private let call: GRPCCall
    private let caller: Caller

    init(_ call: GRPCCall, _ caller: Caller) {
        self.call = call
        self.caller = caller
    }

    var isWritable: Bool { call.isWritable }
    func send(_ message: ByteBuffer) { send(message, events: []) }

    func send(_ message: ByteBuffer, events: [OutputPiece]) {
        caller.recordSent(message)
        call.send(message, followedBy: events)
    }
    /// Messages are flushed at the end of the event-loop tick.
    func flush() {}
    func pauseRequests() { call.pauseInput() }
    func resumeRequests() { call.resumeInput() }
    func finish(_ error: V3Error?) {
        caller.recordEnd(error)
        caller.clearCancelHandlers()
        call.account.release(.response)
        if let error { call.reject(error) } else { call.finish(.ok) }
    }
}
