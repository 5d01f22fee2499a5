import HTTPTransport
import NIOCore
import Primitives

/// Carries one `HTTPExchange` on an HTTP/2 stream: any request that is not a gRPC call.
///
/// The stream's flow-control windows take the place of a socket's buffers, so backpressure, timeouts and the memory
/// budget apply to each request separately. Confined to the event loop.
final class PlainStream: HTTP2StreamHandler, HTTPCarrier {
    var responderState: AnyObject?
    let isInputClosed = false
    let maxUnchargedRequestBytes = 0

    private let stream: HTTP2Stream
    private let listener: Listener
    /// Nil once the response is complete, or the stream has ended.
    private var exchange: HTTPExchange?
    /// The body bytes that `content-length` still announces; nil without that field.
    private var remainingBytes: Int?
    /// The bytes of the response body that were written, and that have gone to the socket.
    private var writtenBytes = 0
    private var sentBytes = 0
    /// Each waits for `sentBytes` to reach its `end`.
    private let waitingWrites = WorkQueue<(end: Int, sent: (Bool) -> Void)>()
    /// The time for which the client has read nothing of a waiting response.
    private var stalledSeconds = 0

    /// The receive window of an admitted body.
    private static let maxWindow = 256 << 10

    init(_ stream: HTTP2Stream, on listener: Listener) {
        self.stream = stream
        self.listener = listener
    }

    var account: MemoryAccount { stream.account }

    // MARK: The request

    func begin(_ head: PlainHead) {
        guard let request = makeRequest(head), let length = bodyLength(of: head) else {
            return stream.reset(.protocolError)
        }
        let exchange = HTTPExchange(for: request.verb, over: self, on: listener)
        self.exchange = exchange
        exchange.begin(request, body: length)
        if exchange.wantsBody, request.expectation == .interimResponse {
            stream.sendHeaders(OutgoingHeaders([(":status", String(HTTPStatus.continue.code))]))
        }
        updateMemoryCharge(exactly: false)
    }

    /// Nil unless the request could also have come over HTTP/1.1, which the responders rely on.
    private func makeRequest(_ head: PlainHead) -> HTTPRequest? {
        guard head.method.utf8.allSatisfy(Token.contains), head.path == "*" || head.path.hasPrefix("/"),
            !head.path.utf8.contains(where: Token.isBlank), head.fields.count <= listener.limits.maxHeadFields,
            head.bytes <= listener.limits.maxHeadBytes
        else { return nil }
        var fields = head.fields.filter { $0.name != "host" }
        let hosts = [head.authority].compactMap { $0 } + head.fields.filter { $0.name == "host" }.map(\.value)
        guard Set(hosts.map { $0.lowercased() }).count <= 1 else { return nil }
        if let host = hosts.first { fields.insert(("host", host), at: 0) }
        var request = HTTPRequest(method: head.method, target: head.path, fields: fields)
        let connection = stream.connection
        request.remoteAddress = ClientAddress.text(connection.remoteAddress)
        request.isEncrypted = connection.socket.isEncrypted
        request.connectionCommonName = connection.socket.commonName
        return request
    }

    /// Nil if `content-length` is malformed.
    private func bodyLength(of head: PlainHead) -> BodyLength? {
        for (name, value) in head.fields where name == "content-length" {
            guard value.utf8.allSatisfy(Token.isDigit), let length = Int(value), remainingBytes ?? length == length,
                head.hasBody || length == 0
            else { return nil }
            remainingBytes = length
        }
        guard head.hasBody, remainingBytes != 0 else { return BodyLength.none }
        return remainingBytes.map(BodyLength.bytes) ?? .unknown
    }

    var wantedWindow: Int {
        guard exchange?.wantsBody == true else { return 0 }
        return max(
            stream.connection.server.firstWindow, min(account[.request] / MemoryAccount.requestCopies, Self.maxWindow))
    }

    func receive(_ data: ByteBuffer) {
        guard data.readableBytes <= remainingBytes ?? .max else { return stream.reset(.protocolError) }
        remainingBytes? -= data.readableBytes
        // Sending does not make up for not reading.
        if stream.unsentBytes == 0 { account.recordTransfer(data.readableBytes) }
        exchange?.receiveBody(data)
        if remainingBytes == 0 { exchange?.endBody() }
        updateMemoryCharge(exactly: false)
    }

    func receiveEnd() {
        guard remainingBytes ?? 0 == 0 else { return stream.reset(.protocolError) }
        exchange?.endBody()
        updateMemoryCharge(exactly: false)
    }

    func replaceExchange(with successor: HTTPExchange) { exchange = successor }

    func resumeInput() {
        updateMemoryCharge(exactly: false)
        stream.connection.updateWindowSoon(of: stream)
    }

    /// The end of the response resets a stream whose request is incomplete.
    func discardInput() {}

    // MARK: The response

    func write(_ head: ResponseHead, body: ByteBuffer, sent: (() -> Void)?) {
        stream.sendHeaders(fields(of: head))
        writeBody([OutputPiece(body)], sent: sent.map { sent in { _ in sent() } })
    }

    func startStream(_ head: ResponseHead, hasBody: Bool) { stream.sendHeaders(fields(of: head)) }

    func write(_ pieces: [OutputPiece], sent: (@Sendable (Bool) -> Void)?) { writeBody(pieces, sent: sent) }

    /// Output leaves at the end of the event-loop tick.
    func flush() {}

    func hasBacklog(beyond bytes: Int) -> Bool { stream.hasBacklog(beyond: bytes) }

    func endResponse() {
        exchange = nil
        stream.finish(with: .data)
    }

    private func fields(of head: ResponseHead) -> OutgoingHeaders {
        var fields = [(":status", String(head.status.code))] + head.fields
        if let length = head.contentLength { fields.append(("content-length", String(length))) }
        return OutgoingHeaders(fields)
    }

    private func writeBody(_ pieces: [OutputPiece], sent: ((Bool) -> Void)?) {
        guard stream.isOpen, let first = pieces.first else {
            sent?(stream.isOpen)
            return
        }
        writtenBytes += pieces.reduce(0) { $0 + $1.bytes.readableBytes }
        if let sent { waitingWrites.append((writtenBytes, sent)) }
        if !stream.send(first, followedBy: pieces.dropFirst()) { evict() }
    }

    func handleSent(bytes: Int) {
        sentBytes += bytes
        stalledSeconds = 0
        while let write = waitingWrites.first, write.end <= sentBytes {
            waitingWrites.popFirst()
            write.sent(true)
        }
    }

    // MARK: Memory and closing

    func updateMemoryCharge(exactly: Bool) {
        if !account.charge(.input, exchange?.inputBytes ?? 0) { evict() }
    }

    func evict() {
        account.budget.recordEviction()
        abort()
    }

    func abort() { stream.reset(.cancel) }

    func tick() {
        let hasUnsent = !stream.hasSentAll
        if account.blocksOthers(isWaitingForClient: hasUnsent || exchange?.wantsBody == true) { return evict() }
        stalledSeconds = hasUnsent ? stalledSeconds + 1 : 0
        if stalledSeconds > listener.limits.writeTimeoutSeconds || exchange?.isBodyOverdue == true { abort() }
    }

    func handleClose(isComplete: Bool) {
        exchange.take()?.cancel()
        guard !waitingWrites.isEmpty else { return }
        listener.loop.assumeIsolated().execute { [waitingWrites] in
            while let write = waitingWrites.popFirst() { write.sent(isComplete) }
        }
    }
}
