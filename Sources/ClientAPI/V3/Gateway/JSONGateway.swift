import Crypto
import FoundationEssentials
import HTTPTransport
import NIOCore

/// The v3 API in JSON over HTTP/1.1, as the gateway in front of etcd spells it: `POST /v3/kv/range`. Streams of answers are lines; over a
/// WebSocket requests can follow on an open stream.
final class JSONGateway {
    private let services: V3Services

    private static let notFoundBody = ByteBuffer(string: "Not Found\n")

    init(_ services: V3Services) { self.services = services }

    /// - Parameter path: behind `/v3/`.
    func respond(to request: HTTPRequest, path: ArraySlice<UInt8>, on exchange: HTTPExchange) {
        guard let method = services.paths[String(decoding: path, as: UTF8.self)] else {
            return exchange.respond(.notFound, .text, body: Self.notFoundBody, fields: PlainAnswers.addNoSniff)
        }
        guard request.verb == .post else {
            if request.verb == .get, case .stream(let open) = method.shape, let socket = WebSocketOffer(request) {
                return talk(method, open, socket, request, on: exchange)
            }
            return PlainAnswers.methodNotAllowed(exchange, allowed: nil)
        }
        let caller = Self.caller(request)
        exchange.onClose { caller.leave() }
        if case .tooLarge = request.bodyState {
            let maxBytes = services.core.limits.messageBytesMax
            return Self.refuse(exchange, .messageTooLarge(HTTPServerLimits().bodyBytesMax, max: maxBytes))
        }
        switch method.shape {
        case .unary(let serve): call(method, serve, request.body, caller, on: exchange)
        case .stream(let open): stream(method, open, request.body, caller, on: exchange)
        }
    }

    private static func refuse(_ exchange: HTTPExchange, _ error: V3Error) {
        exchange.respond(error.code.status, .json, body: error.body)
    }

    /// Methods that wait for other clients without a time limit.
    private static let waitingMethods: Set<String> = ["/v3lockpb.Lock/Lock", "/v3electionpb.Election/Campaign"]

    private func call(
        _ method: V3Method, _ serve: @escaping (ByteBuffer, V3Caller, @escaping UnaryAnswer) -> Void, _ body: ByteBuffer,
        _ caller: V3Caller, on exchange: HTTPExchange
    ) {
        // A client that has disconnected looks like one that has only closed its sending side. The second gets its response if
        // that comes in bounded time. Otherwise the call is cancelled: a client that has left must not be given a lock later.
        exchange.onInputClosed { [services] in
            let isWaiting = Self.waitingMethods.contains(method.name)
            guard exchange.isOpen, isWaiting || services.core.replica.status.leader == 0 else { return }
            caller.leave()
            Self.refuse(exchange, isWaiting ? .cancelled : .noLeader)
        }
        let decoder = JSONRequestDecoder(
            core: services.core, json: method.json, caller: caller, exchange: exchange, isStream: false)
        decoder.decode(body) { decoded in
            switch decoded {
            case .failure(let error): Self.refuse(exchange, error)
            case .success(let messages):
                // No body is a message without fields.
                serve(messages.first ?? ByteBuffer(), caller) { result in
                    caller.forget()
                    switch result {
                    case .success(let answer): Self.respond(answer, method.json, on: exchange)
                    case .failure(let error): Self.refuse(exchange, error)
                    }
                }
            }
        }
    }

    private func stream(
        _ method: V3Method, _ open: @escaping (V3Caller, any Outlet) -> any Inlet, _ body: ByteBuffer, _ caller: V3Caller,
        on exchange: HTTPExchange
    ) {
        // The connection does this itself once the response has begun, but an election may have nothing to report for ever.
        exchange.onInputClosed { exchange.abort() }
        let decoder = JSONRequestDecoder(
            core: services.core, json: method.json, caller: caller, exchange: exchange, isStream: true)
        decoder.decode(body) { [self] decoded in
            switch decoded {
            case .failure(let error): Self.refuse(exchange, error)
            case .success(let messages): begin(JSONStream(exchange, caller, method.json), open, decoder).addAll(messages)
            }
        }
    }

    private func begin(
        _ stream: JSONStream, _ open: @escaping (V3Caller, any Outlet) -> any Inlet, _ decoder: JSONRequestDecoder
    ) -> JSONStreamInput {
        let input = JSONStreamInput(decoder, stream)
        decoder.exchange.onClose { [caller = decoder.caller] in
            caller.leave()
            stream.close()
        }
        let inlet = services.open(open, decoder.caller, stream)
        if !stream.hasEnded { stream.inlet = inlet }
        return input
    }

    /// A megabyte takes the time of many requests, so a large response is converted on another thread.
    private static func respond(_ answer: ByteBuffer, _ json: JSONSpelling, on exchange: HTTPExchange) {
        let count = answer.readableBytes
        if count <= bytesOnLoopMax { return exchange.respond(.ok, .json, body: json.answer(answer)) }
        // The request may have changed something, which this error leaves open.
        guard exchange.account.maySend(count) else { return refuse(exchange, .timedOut) }
        // There is an answer; nobody else has to give one.
        exchange.onInputClosed {}
        let charge = exchange.account.budget.cappedCharge(answer.allocatedBytes)
        exchange.chargeBuffered(charge)
        // The decoded message, and two copies of its base64.
        exchange.runOffLoop(reserving: 4 * count, for: .responseEncoding) {
            json.answer(answer)
        } then: { text in
            exchange.chargeBuffered(-charge)
            if let text { exchange.respond(.ok, .json, body: text) } else { refuse(exchange, .timedOut) }
        }
    }

    private static let bytesOnLoopMax = 32 << 10

    private static func caller(_ request: HTTPRequest, token: [UInt8]? = nil) -> V3Caller {
        V3Caller(
            address: request.remoteAddress, commonName: isFirstHand(request) ? request.commonName : [],
            token: token ?? request.bytes(of: .token) ?? request.bytes(of: .authorization) ?? [],
            requiresLeader: request.bytes(of: .hasLeader).map { $0 == Array("true".utf8) } ?? false)
    }

    /// Whoever asks has shown the certificate, and wants to ask. A proxy shows its own for all of its clients, and pages make browsers show somebody's.
    private static func isFirstHand(_ request: HTTPRequest) -> Bool {
        !request.commonName.isEmpty && request.bytes(of: .origin) == nil && MediaType.isJSON(request.bytes(of: .contentType) ?? [])
    }

    private func talk(
        _ method: V3Method, _ open: @escaping (V3Caller, any Outlet) -> any Inlet, _ socket: WebSocketOffer, _ request: HTTPRequest,
        on exchange: HTTPExchange
    ) {
        let caller = Self.caller(request, token: socket.token)
        let core = services.core
        let decoder = JSONRequestDecoder(core: core, json: method.json, caller: caller, exchange: exchange, isStream: true)
        // The large messages of an anonymous client would not be parsed, so they are not buffered either.
        let isAnonymous = decoder.authenticate() != nil && !core.authority.mustWait(for: caller)
        let maxBytes = isAnonymous ? JSONRequestDecoder.maxInlineBytes : JSONRequestDecoder.maxBytes(core.limits)
        let session = WebSocketSession(exchange, maxMessageBytes: maxBytes)
        let stream = JSONStream(exchange, caller, method.json, socket: session)
        let input = begin(stream, open, decoder)
        session.onMessage = { [weak input] in input?.add(text: $0) }
        session.onClose = { [weak stream] in stream?.abort(nil) }
        exchange.switchProtocols(fields: socket.writeFields, handlers: session.makeHandlers())
    }
}

/// A client's wish to go on with a WebSocket (RFC 6455 §4.2).
struct WebSocketOffer {
    private let key: String
    /// Browsers cannot send fields of their own: a token comes as a protocol behind `Bearer`.
    private let protocols: [String]

    /// Nil: the request is an ordinary one.
    init?(_ request: HTTPRequest) {
        var (isUpgrade, key, protocols): (Bool, String?, [String]) = (false, nil, [])
        for (name, value) in request.allFields {
            switch name.lowercased() {
            case "upgrade": isUpgrade = value.lowercased() == "websocket"
            case "sec-websocket-key": key = value
            case "sec-websocket-protocol":
                protocols = value.split(separator: ",", maxSplits: 2).map { PeerURL.trimmed(String($0)) }
            default: break
            }
        }
        guard isUpgrade, let key else { return nil }
        (self.key, self.protocols) = (key, protocols)
    }

    var token: [UInt8]? { protocols.count == 2 && protocols[0] == "Bearer" ? Array("Bearer \(protocols[1])".utf8) : nil }

    func writeFields(_ fields: inout ByteBuffer) {
        let proof = Insecure.SHA1.hash(data: Array((key + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11").utf8))
        fields.writeString("Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: \(Data(proof).base64EncodedString())\r\n")
        if protocols.first == "Bearer" { fields.writeStaticString("Sec-WebSocket-Protocol: Bearer\r\n") }
    }
}
