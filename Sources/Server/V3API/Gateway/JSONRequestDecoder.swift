import APICommon
import Background
import HTTPTransport
import NIOCore

/// Turns the JSON of a request body or a WebSocket message into protobuf messages without stalling the event loop.
///
/// A short, simple text is parsed at once, and the service authorizes the request as it does for gRPC. Any other text
/// is parsed only if it is within the size limits and the caller is authenticated, and then on another thread. Confined
/// to the event loop.
struct JSONRequestDecoder {
    typealias Decoded = Result<[ByteBuffer], V3Error>

    let context: ServiceContext
    let json: JSONTranscoder
    let caller: Caller
    let exchange: HTTPExchange
    /// If false, only the first object is used, as in etcd's gateway.
    let isStream: Bool

    /// The limits for parsing on the event loop, and so for anonymous clients while authentication is on.
    static let maxInlineBytes = 16 << 10
    private static let maxInlineTokens = 1024

    /// Calls `then` once, possibly before returning, unless the exchange has ended by then.
    func decode(_ text: ByteBuffer, then: @escaping (Decoded) -> Void) {
        let count = text.readableBytes
        let maxMessageBytes = context.settings.maxMessageBytes
        guard count <= context.settings.maxJSONBytes else {
            return then(.failure(.messageTooLarge(count, max: maxMessageBytes)))
        }
        if count <= Self.maxInlineBytes, !JSONObjects.hasMoreTokens(text, than: Self.maxInlineTokens) {
            return then(Self.parse(text, json, isStream: isStream, context.settings))
        }
        if context.authorizer.needsVerification(caller) {
            return context.authorizer.verifyToken(of: caller) { if exchange.isOpen { decode(text, then: then) } }
        }
        // Asked first, because the replica's loop may add the token at any moment.
        let needsCatchUp = context.authorizer.needsCatchUp(for: caller)
        guard let error = authenticate() else { return parseOffLoop(text, then: then) }
        guard needsCatchUp || error.mayBeStale && context.mayRejectOnStaleState else {
            return then(.failure(error))
        }
        // Another member may have issued the token, or turned authentication off, a moment ago.
        context.authorizer.catchUp(for: caller) {
            then(.failure($0))
        } then: {
            guard exchange.isOpen else { return }
            if let error = authenticate() { then(.failure(error)) } else { parseOffLoop(text, then: then) }
        }
    }

    /// Nil when the caller is a known user, or authentication is off.
    func authenticate() -> V3Error? {
        do throws(V3Error) {
            try context.authorize(caller, .authenticatedUser)
            return nil
        } catch {
            return error
        }
    }

    private func parseOffLoop(_ text: ByteBuffer, then: @escaping (Decoded) -> Void) {
        let json = json
        let isStream = isStream
        let settings = context.settings
        caller.waitForTurn(at: context.shared.parsers, on: context.loop) { permit in
            BackgroundPool.requests.run(from: caller.turn, on: context.loop) {
                Self.parse(text, json, isStream: isStream, settings)
            } completion: { decoded in
                extendLifetime(permit)
                if exchange.isOpen { then(decoded.get()) }
            }
        }
    }

    private static func parse(_ text: ByteBuffer, _ json: JSONTranscoder, isStream: Bool, _ settings: V3Settings)
        -> Decoded
    {
        // The cost of parsing depends on the number of tokens, not bytes.
        if JSONObjects.hasMoreTokens(text, than: settings.maxJSONTokens) { return .failure(.requestTooLarge) }
        let maxMessageBytes = settings.maxMessageBytes
        var messages: [ByteBuffer] = []
        for object in JSONObjects.split(text).prefix(isStream ? .max : 1) {
            do throws(V3Error) {
                let message = try json.decodeRequest(object)
                if message.readableBytes > maxMessageBytes {
                    throw .messageTooLarge(message.readableBytes, max: maxMessageBytes)
                }
                messages.append(message)
            } catch {
                return .failure(error)
            }
        }
        return .success(messages)
    }
}
