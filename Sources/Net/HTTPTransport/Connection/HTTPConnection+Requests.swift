import NIOCore

/// Request parsing and dispatch.
extension HTTPConnection {
    /// Processes as much input as possible. Responses produced along the way are sent in one flush.
    func process() {
        if isProcessing { return }
        isProcessing = true
        let sliceEnd = NIODeadline.now() + FairScheduler.timeSlice
        while !isEvicted, !isAwaitingTimeSlice, !isBlockedOnWrites, advance() {
            // Pipelined requests can be a lot of work, so yield to other connections when the time slice ends.
            if hasPipelinedInput, NIODeadline.now() >= sliceEnd {
                isAwaitingTimeSlice = true
                listener.scheduler.add(self)
            }
        }
        isProcessing = false
        if isInputClosed, !isAwaitingTimeSlice { closeAfterEndOfInput() }
        if needsFlush { flush() }
        updateMemoryCharge()
        if input.readableBytes == 0 {
            // Release the read buffer, so that an idle connection or watcher holds none.
            input = ByteBuffer()
        } else if input.readerIndex > HTTPServerLimits.maxPipelinedBytes {
            withInput { _ = $0.discardReadBytes() }
        }
        if isReadDeferred, !shouldDeferRead {
            isReadDeferred = false
            context?.read()
        }
    }

    private var hasPipelinedInput: Bool {
        if case .head = phase { input.readableBytes > 0 } else { isUpgraded && input.readableBytes > 0 }
    }

    func resumeProcessing() {
        isAwaitingTimeSlice = false
        process()
    }

    /// Handles a half-closed connection whose remaining input cannot be processed any further.
    private func closeAfterEndOfInput() {
        switch phase {
        case .head where !isBlockedOnWrites: closeAfterFlush()
        case .body where !account.isWaiting(for: .request): close()
        case .head, .body, .responding, .streaming, .lingering, .closed: break
        }
    }

    /// Performs one parsing step. Returns false if the buffered input allows no more progress.
    private func advance() -> Bool {
        switch phase {
        case .head:
            if input.readableBytes == 0 { return false }
            switch withInput({ parser.next(from: &$0) }) {
            case .incomplete:
                let limit = listener.second + listener.limits.headTimeoutSeconds
                if input.readableBytes > 0, deadline > limit { deadline = limit }
                return false
            case .parsed(let head):
                beginRequest(head)
                return true
            case .rejected(let error):
                reject(error)
                return false
            }
        case .body(let head, let reader):
            return readBody(of: head, with: reader)
        case .streaming: return forwardUpgradedInput()
        case .responding, .lingering, .closed: return false
        }
    }

    private func beginRequest(_ head: ParsedHead) {
        if !isHTTP2 { account.identify(as: nil) }
        isHead = head.request.verb == .head
        isHTTP10 = head.isHTTP10
        isKeepAlive = head.request.isKeepAlive && !listener.isDraining && !isHTTP2
        hasUnreadInput = false
        switch head.body {
        case .none:
            dispatch(head.request)
        case .bytes(let length) where length > listener.limits.maxBodyBytes(of: head.request):
            dispatchTooLarge(head)
        case .bytes(let length):
            // A small body arrives with its head and usually needs no copy.
            if length <= HTTPServerLimits.maxUnchargedRequestBytes, let whole = withInput({ $0.readKeptSlice(length: length) }) {
                dispatch(head, body: whole)
            } else {
                waitForBody(of: head, .bytes(remaining: length))
            }
        case .chunked:
            waitForBody(of: head, .chunked(ChunkedBody()))
        }
    }

    private func waitForBody(of head: ParsedHead, _ reader: BodyReader) {
        deadline = listener.second + listener.limits.bodyTimeoutSeconds
        phase = .body(head, reader)
        requestBytes = head.request.head.bytes.readableBytes
        if head.expectsContinue, input.readableBytes == 0 { sendContinue() }
    }

    private func sendContinue() {
        guard let context else { return }
        enqueueWrite(ByteBuffer(string: "HTTP/1.1 100 Continue\r\n\r\n"), to: context)
        flush()
    }

    private func readBody(of head: ParsedHead, with reader: BodyReader) -> Bool {
        guard reserveBody(of: head.request, reader) else { return false }
        switch reader {
        case .bytes(let remaining):
            if account[.request] > 0 { body.reserveCapacity(minimumWritableBytes: remaining) }
            guard let part = withInput({ $0.readSlice(length: min(remaining, $0.readableBytes)) }), part.readableBytes > 0 else {
                return false
            }
            body.writeImmutableBuffer(part)
            guard part.readableBytes == remaining else {
                phase = .body(head, .bytes(remaining: remaining - part.readableBytes))
                return false
            }
            dispatch(head, body: exchange(&body, with: ByteBuffer()))
            return true
        case .chunked(var chunks):
            let maxBytes = listener.limits.maxBodyBytes(of: head.request)
            switch withInput({ chunks.read(from: &$0, into: &body, maxBytes: maxBytes) }) {
            case .incomplete:
                phase = .body(head, .chunked(chunks))
                return false
            case .complete: dispatch(head, body: exchange(&body, with: ByteBuffer()))
            case .tooLarge: dispatchTooLarge(head)
            case .malformed: reject(.malformed)
            }
            return true
        }
    }

    private func dispatch(_ head: ParsedHead, body: ByteBuffer) {
        var request = head.request
        request.body = body
        request.bodyState = .complete
        dispatch(request)
    }

    private func dispatchTooLarge(_ head: ParsedHead) {
        var request = head.request
        request.bodyState = .tooLarge
        body = ByteBuffer()
        isKeepAlive = false
        hasUnreadInput = true
        dispatch(request)
    }

    private func dispatch(_ request: HTTPRequest) {
        var request = request
        request.remoteAddress = remoteAddress
        if let tlsSession { (request.isEncrypted, request.connectionCommonName) = (true, tlsSession.commonName) }
        if let carrier { (request.isEncrypted, request.connectionCommonName) = (carrier.isEncrypted, carrier.commonName) }
        // Any web page can make a browser present the user's certificate.
        if request.isEncrypted, request.isFromWebPage { request.connectionCommonName = [] }
        repeatableRequest = request.verb == .get ? request : nil
        requestBytes = request.byteCount - (account[.request] > 0 ? request.body.readableBytes : 0)
        if requestBytes <= HTTPServerLimits.maxUnchargedRequestBytes, !isHTTP2 { requestBytes = 0 }
        // This is the last request of a half-closed connection.
        if isInputClosed, input.readableBytes == 0 { isKeepAlive = false }
        deadline = Int.max
        phase = .responding
        generation &+= 1
        listener.requestsTotal &+= 1
        listener.responder.respond(to: request, on: HTTPExchange(connection: self, generation: generation))
    }

    /// Sends an error response and closes the connection. Parse errors get the same responses as from Go's HTTP server.
    func reject(_ error: HTTPRequestError) {
        let (code, text): (UInt16, StaticString) =
            switch error {
            case .malformed: (400, "400 Bad Request")
            case .headTooLarge: (431, "431 Request Header Fields Too Large")
            case .unsupportedTransferCoding: (501, "501 Not Implemented: unsupported transfer encoding")
            case .unsupportedVersion: (505, "505 HTTP Version Not Supported: unsupported protocol version")
            case .unsupportedExpectation: (417, "417 Expectation Failed")
            }
        isHead = false
        isHTTP10 = false
        body = ByteBuffer()
        commonFields = ByteBuffer()
        phase = .responding
        generation &+= 1
        closeAfterResponse()
        respond(HTTPStatus(code), .text, body: ByteBuffer(staticString: text), fields: { _ in })
    }
}
