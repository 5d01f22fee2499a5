import APICommon
import Background
import Crypto
import FoundationEssentials
import GoCompat
import HTTPTransport
import NIOCore

/// Serves the v3 API as JSON over HTTP, like etcd's gRPC gateway: `POST /v3/kv/range`. Streamed responses are
/// newline-delimited. Over a WebSocket, the client can send further requests on an open stream.
package final class JSONGateway {
    private let services: V3Services
    /// Whether errors have their fields in the order of etcd 3.4.
    private let hasCodeLast: Bool

    private static let notFoundBody = ByteBuffer(string: "Not Found\n")

    package init(_ services: V3Services) {
        self.services = services
        hasCodeLast = !services.context.version.isAtLeast(.etcd35)
    }

    /// - Parameter path: The rest of the path after `/v3/`.
    package func respond(to request: HTTPRequest, path: ArraySlice<UInt8>, on exchange: HTTPExchange) {
        guard let method = services.paths[String(escapingNonASCII: path)] else {
            return exchange.respond(.notFound, .text, body: Self.notFoundBody, fields: HTTPResponses.noSniff)
        }
        guard request.verb == .post else {
            if request.verb == .get, case .stream(let open) = method.handler, let socket = WebSocketUpgrade(request) {
                let caller = Self.caller(request, token: socket.token)
                follow(exchange, as: caller)
                return admit(caller, on: exchange) { [self] in
                    upgradeToWebSocket(method, open, socket, caller, on: exchange)
                }
            }
            return HTTPResponses.methodNotAllowed(exchange, allowed: nil)
        }
        let caller = Self.caller(request)
        follow(exchange, as: caller)
        if case .tooLarge = request.bodyState {
            let settings = services.context.settings
            let leastBytes = max(HTTPServerLimits().maxBodyBytes, settings.maxJSONBytes)
            return reject(exchange, .messageTooLarge(leastBytes, max: settings.maxMessageBytes))
        }
        admit(caller, on: exchange) { [self, body = request.body] in
            switch method.handler {
            case .unary(let serve): call(method, serve, body, caller, on: exchange)
            case .stream(let open): stream(method, open, body, caller, on: exchange)
            }
        }
    }

    private func follow(_ exchange: HTTPExchange, as caller: Caller) {
        caller.follow(exchange)
        caller.responseCopies = Self.responseCopies
        if !caller.token.isEmpty {
            exchange.account.identify(as: services.context.gate.knownUser(of: caller.token, from: caller.address))
        }
    }

    private func admit(_ caller: Caller, on exchange: HTTPExchange, _ start: @escaping () -> Void) {
        guard let calls = services.context.shared.jsonCalls else { return start() }
        let wait = caller.waitForTurn(at: calls, on: exchange.eventLoop) { permit in
            caller.slot = permit
            start()
        }
        // The wait has no time limit, so a client that has half-closed counts as gone.
        if wait != nil { exchange.onInputClosed { exchange.abort() } }
    }

    private func reject(_ exchange: HTTPExchange, _ error: V3Error) {
        exchange.respond(error.code.status, .json, body: error.body(hasCodeLast: hasCodeLast))
    }

    /// Methods that wait for other clients without a time limit.
    private static let waitingMethods: Set<String> = ["/v3lockpb.Lock/Lock", "/v3electionpb.Election/Campaign"]

    private func call(
        _ method: V3Method, _ serve: @escaping V3Method.Serve, _ body: ByteBuffer, _ caller: Caller,
        on exchange: HTTPExchange
    ) {
        // A client that has disconnected looks like one that has only half-closed. The latter gets its response if that
        // takes bounded time. Otherwise the call is cancelled, so that a disconnected client cannot acquire a lock
        // later.
        exchange.onInputClosed { [services] in
            let isWaiting = Self.waitingMethods.contains(method.name)
            guard exchange.isOpen, isWaiting || services.context.replica.status.leader == 0 else { return }
            caller.cancel()
            self.reject(exchange, isWaiting ? .cancelled : .noLeader)
        }
        let decoder = JSONRequestDecoder(
            context: services.context, json: method.json, caller: caller, exchange: exchange, isStream: false)
        decoder.decode(body) { decoded in
            switch decoded {
            case .failure(let error):
                caller.slot = nil
                self.reject(exchange, error)
            case .success(let messages):
                // An empty body is a message without fields.
                serve(messages.first ?? ByteBuffer(), caller) { result in
                    caller.clearCancelHandlers()
                    caller.slot = nil
                    switch result {
                    case .success(let response): self.respond(response, method.json, to: caller, on: exchange)
                    case .failure(let error): self.reject(exchange, error)
                    }
                }
            }
        }
    }

    private func stream(
        _ method: V3Method, _ open: @escaping V3Method.Open, _ body: ByteBuffer, _ caller: Caller,
        on exchange: HTTPExchange
    ) {
        // The connection does this itself once the response has started, but an election may never have anything to
        // report.
        exchange.onInputClosed { exchange.abort() }
        let decoder = JSONRequestDecoder(
            context: services.context, json: method.json, caller: caller, exchange: exchange, isStream: true)
        var rest = body
        let batch = JSONObjects.takeBatch(from: &rest)
        decoder.decode(batch) { [self, rest] decoded in
            switch decoded {
            case .failure(let error):
                caller.slot = nil
                self.reject(exchange, error)
            case .success(let messages):
                begin(JSONStream(exchange, caller, method.json), open, decoder).addAll(messages, followedBy: rest)
            }
        }
    }

    private func begin(_ stream: JSONStream, _ open: @escaping V3Method.Open, _ decoder: JSONRequestDecoder)
        -> JSONStreamInput
    {
        // A stream may never end. Its input charges what it keeps.
        decoder.caller.account?.release(.request)
        let input = JSONStreamInput(decoder, stream)
        decoder.exchange.onClose { [caller = decoder.caller] in
            caller.cancel()
            stream.close()
        }
        let requestStream = services.open(open, decoder.caller, stream)
        if !stream.hasEnded { stream.requestStream = requestStream }
        return input
    }

    /// Converting a megabyte takes as long as many requests, so a large response is converted on another thread.
    private func respond(_ response: ByteBuffer, _ json: JSONTranscoder, to caller: Caller, on exchange: HTTPExchange) {
        let count = response.readableBytes
        if count <= Self.maxOnLoopBytes { return exchange.respond(.ok, .json, body: json.encodeResponse(response)) }
        guard exchange.isOpen else { return }
        // A read has reserved this. Another request may have taken effect, which both errors allow for.
        if exchange.account[.response] == 0 {
            let bytes = count * Self.responseCopies
            guard bytes <= exchange.account.budget.maxResponseBytes else {
                return reject(exchange, .appliedResponseTooLarge)
            }
            guard exchange.account.charge(.response, bytes) else { return reject(exchange, .timedOut) }
        }
        // The response exists now, so a half-close no longer needs to cancel the call.
        exchange.onInputClosed {}
        let report = caller.report.take()
        // The report must not keep the response, which the memory budget stops counting once it is converted.
        report?.summarize()
        let withdraw = BackgroundPool.requests.run(from: exchange.account.turn, on: exchange.eventLoop) {
            json.encodeResponse(response)
        } completion: { text in
            if exchange.isOpen { exchange.respond(.ok, .json, body: text.get(), sent: { report?.finish() }) }
        }
        exchange.onClose {
            withdraw()
            caller.cancel()
            report?.finish()
        }
    }

    private static let maxOnLoopBytes = 32 << 10
    /// The message, its decoded form, and two copies of its base64.
    private static let responseCopies = 5

    package static func caller(_ request: HTTPRequest, token: [UInt8]? = nil) -> Caller {
        let caller = Caller(
            address: request.remoteAddress, commonName: isCertificateTrusted(request) ? request.commonName : [],
            token: token ?? request.bytes(of: .token) ?? request.bytes(of: .authorization) ?? [],
            requiresLeader: request.bytes(of: .hasLeader).map { $0 == Array("true".utf8) } ?? false)
        caller.apiVersion = request.bytes(of: .clientAPIVersion).map { String(escapingNonASCII: $0.prefix(64)) }
        return caller
    }

    /// Whether the client certificate identifies the request's author. A proxy presents its own certificate for all its
    /// clients, and a web page can make a browser present the user's.
    private static func isCertificateTrusted(_ request: HTTPRequest) -> Bool {
        !request.commonName.isEmpty && MediaType.isJSON(request.bytes(of: .contentType) ?? [])
    }

    private func upgradeToWebSocket(
        _ method: V3Method, _ open: @escaping V3Method.Open, _ socket: WebSocketUpgrade, _ caller: Caller,
        on exchange: HTTPExchange
    ) {
        let context = services.context
        if context.authorizer.needsVerification(caller) {
            return context.authorizer.verifyToken(of: caller) { [self] in
                guard exchange.isOpen else { return }
                upgradeToWebSocket(method, open, socket, caller, on: exchange)
            }
        }
        let decoder = JSONRequestDecoder(
            context: context, json: method.json, caller: caller, exchange: exchange, isStream: true)
        // The large messages of an anonymous client would not be parsed, so they are not buffered either.
        let isAnonymous = !context.authorizer.needsCatchUp(for: caller) && decoder.authenticate() != nil
        let maxBytes = isAnonymous ? JSONRequestDecoder.maxInlineBytes : context.settings.maxJSONBytes
        let session = WebSocketSession(exchange, maxMessageBytes: maxBytes)
        let stream = JSONStream(exchange, caller, method.json, socket: session)
        let input = begin(stream, open, decoder)
        session.onMessage = { [weak input] in input?.add(text: $0) }
        session.onClose = { [weak stream] in stream?.abort(nil, caller) }
        exchange.switchProtocols(fields: socket.responseFields, handlers: session.makeHandlers())
    }
}

/// A client's WebSocket upgrade request (RFC 6455 §4.2).
struct WebSocketUpgrade {
    private let key: String
    /// Browsers cannot set custom headers, so a token is sent as the subprotocol after `Bearer`.
    private let protocols: [String]

    /// Returns nil if the request is not a WebSocket upgrade.
    init?(_ request: HTTPRequest) {
        let isUpgrade = request.values(of: "upgrade").last?.lowercased() == "websocket"
        guard isUpgrade, let key = request.values(of: "sec-websocket-key").last else { return nil }
        self.key = key
        let offered = request.values(of: "sec-websocket-protocol").last ?? ""
        protocols = offered.split(separator: ",", maxSplits: 2).map { Blanks.trimmed($0) }
    }

    var token: [UInt8]? {
        protocols.count == 2 && protocols[0] == "Bearer" ? Array("Bearer \(protocols[1])".utf8) : nil
    }

    var responseFields: HTTPFieldList {
        let accept = Insecure.SHA1.hash(data: Array((key + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11").utf8))
        var fields = [
            ("Upgrade", "websocket"), ("Connection", "Upgrade"),
            ("Sec-WebSocket-Accept", Data(accept).base64EncodedString()),
        ]
        if protocols.first == "Bearer" { fields.append(("Sec-WebSocket-Protocol", "Bearer")) }
        return fields
    }
}
