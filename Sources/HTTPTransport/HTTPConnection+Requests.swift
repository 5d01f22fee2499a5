import NIOCore

/// From bytes to requests.
extension HTTPConnection {
    /// Goes as far as the bytes allow. Answers that are given on the way leave together in one flush.
    func process() {
        if isProcessing { return }
        isProcessing = true
        let turnEnd = NIODeadline.now() + TurnQueue.turn
        while !waitsForTurn, !isHeldBack, advance() {
            // What a client has sent ahead may be much work: others have a turn before it goes on.
            if hasInputAhead, NIODeadline.now() >= turnEnd {
                waitsForTurn = true
                listener.turns.add(self)
            }
        }
        if !waitsForTurn, isTooMuch { refuse(.overloaded) }
        isProcessing = false
        if isInputClosed, !waitsForTurn { endWithoutMore() }
        if needsFlush { flush() }
        noteHeld()
        if input.readableBytes == 0 {
            // Lets go of the read buffer: an idle connection or watcher holds none.
            input = ByteBuffer()
        } else if input.readerIndex > HTTPServerLimits.pipelinedBytesMax {
            withInput { _ = $0.discardReadBytes() }
        }
        if isReadHeld, !mustHoldRead {
            isReadHeld = false
            context?.read()
        }
    }

    private var hasInputAhead: Bool {
        if case .head = phase { input.readableBytes > 0 } else { isUpgraded && input.readableBytes > 0 }
    }

    func takeTurn() {
        waitsForTurn = false
        process()
    }

    /// What is here is all that comes, and nothing more can be done with it.
    private func endWithoutMore() {
        switch phase {
        case .head where !isHeldBack: endAfterSending()
        case .body where !isWaitingForPlace: close()
        case .head, .body, .answering, .streaming, .lingering, .closed: break
        }
    }

    /// One step; false when nothing more can be done with what is here.
    private func advance() -> Bool {
        switch phase {
        case .head:
            if input.readableBytes == 0 { return false }
            switch withInput({ parser.next(from: &$0) }) {
            case .incomplete:
                let limit = listener.second + listener.limits.headSecondsMax
                if input.readableBytes > 0, deadline > limit { deadline = limit }
                return false
            case .parsed(let head):
                begin(head)
                return true
            case .refused(let refusal):
                refuse(refusal)
                return false
            }
        case .body(let head, let reader):
            return readBody(of: head, with: reader)
        case .streaming: return handOverInput()
        case .answering, .lingering, .closed: return false
        }
    }

    private func begin(_ head: ParsedHead) {
        isHead = head.request.verb == .head
        isHTTP10 = head.isHTTP10
        isKeepAlive = head.request.isKeepAlive && !listener.isDraining
        leavesInput = false
        switch head.body {
        case .none:
            dispatch(head.request)
        case .bytes(let length) where length > listener.limits.bodyBytesMax:
            dispatchTooLarge(head)
        case .bytes(let length):
            // Small bodies come with their head: hand out the slice as it is.
            if let whole = withInput({ $0.readSlice(length: length) }) {
                var request = head.request
                request.body = whole
                request.bodyState = .complete
                dispatch(request)
            } else {
                waitForBody(of: head, .bytes(remaining: length), placeFor: length > HTTPServerLimits.smallBytesMax ? length : nil)
            }
        case .chunked:
            waitForBody(of: head, .chunked(ChunkedBody()))
        }
    }

    private func waitForBody(of head: ParsedHead, _ reader: BodyReader, placeFor bytes: Int? = nil) {
        deadline = listener.second + listener.limits.bodySecondsMax
        phase = .body(head, reader)
        placeWanted = bytes
        requestBytes = (head.request.head.bytes.allocatedBytes, 0)
        if head.expectsContinue, input.readableBytes == 0 { sayContinue() }
    }

    private func sayContinue() {
        guard let context else { return }
        give(ByteBuffer(string: "HTTP/1.1 100 Continue\r\n\r\n"), to: context)
        flush()
    }

    private func readBody(of head: ParsedHead, with reader: BodyReader) -> Bool {
        // Not before something has come: who announces a body and sends nothing takes nobody's place.
        if let bytes = placeWanted, input.readableBytes > 0 {
            placeWanted = nil
            askForPlace(bytes: bytes)
        }
        if isWaitingForPlace { return false }
        switch reader {
        case .bytes(let remaining):
            if body.capacity == 0 {
                body = context?.channel.allocator.buffer(capacity: min(body.readableBytes + remaining, 1 << 20)) ?? ByteBuffer()
            }
            guard let part = withInput({ $0.readSlice(length: min(remaining, $0.readableBytes)) }), part.readableBytes > 0 else { return false }
            body.writeImmutableBuffer(part)
            guard part.readableBytes == remaining else {
                phase = .body(head, .bytes(remaining: remaining - part.readableBytes))
                return false
            }
            dispatchWithBody(head)
            return true
        case .chunked(var chunks):
            switch withInput({ chunks.read(from: &$0, into: &body, bytesMax: listener.limits.bodyBytesMax) }) {
            case .incomplete:
                phase = .body(head, .chunked(chunks))
                // How long it will be, nobody knows; most are no longer than others.
                if bodyReservation == nil, body.readableBytes > HTTPServerLimits.smallBytesMax {
                    askForPlace(bytes: min(listener.limits.bodyBytesMax, MemoryReservation.Purpose.maxOrdinaryBodyBytes))
                }
                return false
            case .complete: dispatchWithBody(head)
            case .tooLarge: dispatchTooLarge(head)
            case .malformed: refuse(.bodyMalformed)
            }
            return true
        }
    }

    private func dispatchWithBody(_ head: ParsedHead) {
        var request = head.request
        request.body = body
        request.bodyState = .complete
        body = ByteBuffer()
        dispatch(request)
    }

    private func dispatchTooLarge(_ head: ParsedHead) {
        var request = head.request
        request.bodyState = .tooLarge
        body = ByteBuffer()
        isKeepAlive = false
        leavesInput = true
        dispatch(request)
    }

    private func dispatch(_ request: HTTPRequest) {
        var request = request
        request.remoteAddress = remoteAddress
        if let encryption { (request.isEncrypted, request.connectionCommonName) = (true, encryption.commonName) }
        // Only these are answered in bounded time.
        if request.verb != .put, request.verb != .post { leavePlace() }
        let isSmall = request.byteCount <= HTTPServerLimits.unchargedRequestBytesMax
        requestBytes = isSmall ? (0, 0) : (request.head.bytes.readableBytes, request.body.readableBytes)
        // The last one.
        if isInputClosed, input.readableBytes == 0 { isKeepAlive = false }
        deadline = Int.max
        phase = .answering
        generation &+= 1
        listener.requestsTotal &+= 1
        listener.responder.respond(to: request, on: HTTPExchange(connection: self, generation: generation))
    }

    /// Go's server answers what it cannot parse like this, and so do we (v2-keys.md §2).
    func refuse(_ refusal: HTTPRefusal) {
        let (code, text): (UInt16, StaticString) =
            switch refusal {
            case .malformed, .bodyMalformed: (400, "400 Bad Request")
            case .headTooLarge: (431, "431 Request Header Fields Too Large")
            case .codingUnknown: (501, "501 Not Implemented: unsupported transfer encoding")
            case .versionUnknown: (505, "505 HTTP Version Not Supported: unsupported protocol version")
            case .expectationUnknown: (417, "417 Expectation Failed")
            case .overloaded: (503, "503 Service Unavailable: too many bytes are held for clients")
            }
        isHead = false
        isHTTP10 = false
        body = ByteBuffer()
        commonFields = ByteBuffer()
        phase = .answering
        generation &+= 1
        endAfterAnswer()
        respond(HTTPStatus(code), .text, body: ByteBuffer(staticString: text), fields: { _ in })
    }
}
