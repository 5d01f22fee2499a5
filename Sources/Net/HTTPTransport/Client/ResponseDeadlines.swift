import Glibc
import NIOCore
import NIOHTTP1
import NIOPosix
import NIOTLS
import TLS

/// Enforces the deadlines of a response and converts every failure into one `HTTPClientError`: a timeout, an early
/// close, a broken connection or invalid HTTP. It follows the decoder in the pipeline, so the reader receives its
/// error.
final class ResponseDeadlines: ChannelInboundHandler {
    typealias InboundIn = HTTPClientResponsePart
    typealias InboundOut = HTTPClientResponsePart

    struct Deadlines: Sendable {
        let head: NIODeadline?
        let total: NIODeadline?
        /// Nil for a plaintext connection.
        let handshake: NIODeadline?
        /// Used in error messages.
        let address: String
    }

    private enum State {
        case handshaking, awaitingHead, inBody, finished
    }

    private var deadlines: Deadlines
    private var state: State
    private var timers: [HTTPClientError.Phase: Scheduled<Void>] = [:]

    init(_ deadlines: Deadlines) {
        self.deadlines = deadlines
        state = deadlines.handshake == nil ? .awaitingHead : .handshaking
    }

    func channelActive(context: ChannelHandlerContext) {
        schedule(.head, at: deadlines.head, context: context)
        schedule(.total, at: deadlines.total, context: context)
        schedule(.connect, at: deadlines.handshake, context: context)
        context.fireChannelActive()
    }

    /// An event of the type `Deadlines` announces a further request on the connection.
    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if let next = event as? Deadlines {
            deadlines = next
            state = .awaitingHead
            schedule(.head, at: next.head, context: context)
            return schedule(.total, at: next.total, context: context)
        }
        if case .handshaking = state, case .handshakeCompleted = event as? TLSUserEvent {
            timers[.connect]?.cancel()
            state = .awaitingHead
        }
        context.fireUserInboundEventTriggered(event)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data) {
        case .head:
            state = .inBody
            timers[.head]?.cancel()
        case .body: break
        case .end: finish()
        }
        context.fireChannelRead(data)
    }

    func channelInactive(context: ChannelHandlerContext) {
        fail(
            state == .handshaking ? handshakeError("EOF") : .closedEarly(headReceived: state == .inBody),
            context: context)
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if let error = error as? HTTPClientError { return fail(error, context: context) }
        if state == .handshaking, let reason = TLSErrorText.text(error) {
            return fail(handshakeError(reason), context: context)
        }
        fail(HTTPClientError(reading: error, headReceived: state == .inBody), context: context)
    }

    /// No byte of the request has been sent.
    private func handshakeError(_ reason: String) -> HTTPClientError {
        .handshakeFailed(address: deadlines.address, reason: reason)
    }

    private func schedule(_ phase: HTTPClientError.Phase, at deadline: NIODeadline?, context: ChannelHandlerContext) {
        guard let deadline else { return }
        timers[phase] = context.eventLoop.assumeIsolated().scheduleTask(deadline: deadline) {
            self.fail(.timedOut(phase, address: self.deadlines.address), context: context)
        }
    }

    private func fail(_ error: HTTPClientError, context: ChannelHandlerContext) {
        guard state != .finished else { return }
        finish()
        context.fireErrorCaught(error)
        context.close(promise: nil)
    }

    private func finish() {
        state = .finished
        for timer in timers.values { timer.cancel() }
    }
}

extension HTTPURL.Address: CustomStringConvertible {
    /// `host:port`, with an IPv6 address in brackets, or the socket path.
    package var description: String {
        switch self {
        case .host(let host, let port): host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
        case .unixSocket(let path): path
        }
    }
}

extension HTTPClientError {
    /// Converts an error that occurred after the connection was established.
    package init(reading error: any Error, headReceived: Bool) {
        switch error {
        case HTTPParserError.invalidEOFState: self = .closedEarly(headReceived: headReceived)
        // Without close_notify the response may have been truncated by an attacker.
        case _ where TLSErrorText.isUncleanShutdown(error): self = .closedEarly(headReceived: headReceived)
        case let error as HTTPParserError: self = .malformed(reason: String(describing: error))
        case let error as IOError: self = .connectionBroken(reason: "read: \(Self.text(ofErrno: error.errnoCode))")
        default:
            self =
                TLSErrorText.text(error).map { .connectionBroken(reason: $0) }
                ?? .malformed(reason: String(describing: error))
        }
    }

    /// Converts a connect error. `phase` identifies the earliest deadline, which was used as the connect timeout.
    init(connecting error: any Error, to address: HTTPURL.Address, limitedBy phase: Phase) {
        switch error {
        case ChannelError.connectTimeout: self = .timedOut(phase, address: address.description)
        case let error as NIOConnectionError:
            if let first = error.connectionErrors.first {
                self.init(connecting: first.error, to: Self.address(of: first.target) ?? address, limitedBy: phase)
            } else {
                self = .connectFailed(address: "", reason: "lookup \(error.host): no such host")
            }
        case let error as IOError:
            let reason = "connect: \(Self.text(ofErrno: error.errnoCode))"
            self = .connectFailed(address: address.description, reason: reason)
        default: self = .connectFailed(address: address.description, reason: String(describing: error))
        }
    }

    private static func address(of target: SocketAddress) -> HTTPURL.Address? {
        guard let host = target.ipAddress, let port = target.port else { return nil }
        return .host(host, port: port)
    }

    /// The `strerror` text in lower case, as Go prints it.
    private static func text(ofErrno code: CInt) -> String {
        String(cString: strerror(code)).lowercased()
    }
}
