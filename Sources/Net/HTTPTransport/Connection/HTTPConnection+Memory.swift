import NIOCore

/// Charges the connection's buffers to the memory budget, and applies backpressure.
extension HTTPConnection {
    var isWaitingForClient: Bool {
        if pendingWrites.unsentBytes > 0 { return true }
        if account.isWaiting(for: .request) || isAwaitingTimeSlice { return false }
        return isResponding ? isUpgraded && !isInputPaused && responderBytes > 0 : isReceivingBody || input.readableBytes > 0
    }

    /// Closes the connection for its memory. That happens in a later tick, because the caller may be in the middle of a response.
    func evict() {
        if exchange(&isEvicted, with: true) { return }
        listener.budget.recordEviction()
        eventLoop.assumeIsolated().execute { self.closeImmediately() }
    }

    /// Every write to the channel goes through here, so that it is accounted for.
    func enqueueWrite(
        _ bytes: ByteBuffer, hold: OutputPiece.Hold? = nil, to context: ChannelHandlerContext,
        promise: EventLoopPromise<Void>? = nil
    ) {
        if isEvicted { return promise?.fail(ChannelError.ioOnClosedChannel) ?? () }
        pendingWrites.append(OutputPiece(bytes, hold))
        context.write(wrapOutboundOut(bytes), promise: promise)
    }

    func flush() {
        if pendingChunk != nil { return listener.sendSoon(self) }
        needsFlush = false
        context?.flush()
        updateMemoryCharge()
    }

    /// Updates the connection's memory account.
    ///
    /// - Parameter exactly: Also counts unsent bytes below the channel's high watermark, which are expensive to query.
    func updateMemoryCharge(exactly: Bool = false) {
        if !pendingWrites.isEmpty || pendingWrites.unsentBytes > 0, exactly || pendingWrites.needsUpdate || !isWritable {
            pendingWrites.update(unsent: currentUnsentBytes, second: listener.second)
        }
        var bytes = requestBytes + responderBytes + (account[.request] > 0 ? 0 : body.allocatedBytes)
        if input.readableBytes > 0 { bytes += input.storageCapacity }
        // A body that waits in its socket costs no more than the reads that brought its head.
        let isBounded = !isHTTP2 && account.isWaiting(for: .request) && bytes <= 2 * HTTPServerLimits.maxPipelinedBytes
        if !account.charge(.input, bytes), !isBounded { evict() }
        if !account.charge(.output, pendingWrites.allocatedBytes) { evict() }
    }

    /// Releases the charges of the request that has just completed.
    func releaseRequest() {
        let wasCharged = requestBytes + responderBytes + account[.response] > 0
        (repeatableRequest, requestBytes, responderBytes) = (nil, 0, 0)
        if wasCharged { updateMemoryCharge(exactly: true) }
        account.release(.request)
        account.release(.response)
        account.release(.watches)
    }

    /// Whether unsent output has exceeded the high watermark. The next request then waits until all of it is sent, because only
    /// then does the channel become writable again.
    var isBlockedOnWrites: Bool {
        guard case .head = phase, !isWritable else { return false }
        // The backlog may consist only of writes that have not been flushed yet.
        if needsFlush { flush() }
        return !isWritable
    }

    /// Whether to stop reading from the socket, because enough input is buffered or a body is waiting for memory.
    var shouldDeferRead: Bool {
        if account.isWaiting(for: .request) { return true }
        if isResponding || isAwaitingTimeSlice { return input.readableBytes > account.connection.allowance }
        return input.readableBytes > 0 && isBlockedOnWrites
    }

    /// Returns false if the response has to wait. The exchange then ends, and `request` is served again on its turn.
    func reserveResponse(bytes: Int, orRepeat request: HTTPRequest) -> Bool {
        let isReserved = account.reserve(.response, bytes) { [self] in
            listener.responder.respond(to: request, on: HTTPExchange(connection: self, generation: generation))
        }
        if !isReserved { (generation, onClose, onInputClosed) = (generation &+ 1, nil, nil) }
        return isReserved
    }

    /// Returns false if the body has to wait. The socket is not read meanwhile, so the client waits as on a slow network.
    func reserveBody(of request: HTTPRequest, _ reader: BodyReader) -> Bool {
        let received = body.readableBytes + input.readableBytes
        // A client that only announces a body holds nothing.
        guard received > HTTPServerLimits.maxUnchargedRequestBytes else { return true }
        if account.isWaiting(for: .request) { return false }
        if received * MemoryAccount.requestCopies <= account[.request] { return true }
        var request = request
        request.remoteAddress = remoteAddress
        if account[.request] == 0, let user = listener.responder.knownUser(of: request) { account.identify(as: user) }
        let bytes = if case .bytes(let remaining) = reader { body.readableBytes + remaining } else { 2 * received }
        let isReserved = account.reserve(.request, bytes * MemoryAccount.requestCopies) { [self] in
            guard isReceivingBody else { return }
            deadline = listener.second + listener.limits.bodyTimeoutSeconds
            process()
        }
        if !isReserved { deadline = Int.max }
        return isReserved
    }
}

extension HTTPExchange {
    /// The request's memory. The next request of the connection uses it too, so it may be changed only while `isOpen`.
    package var account: MemoryAccount { connection.account }

    /// Charges input that the responder holds; negative to release. The end of the exchange releases the rest.
    package func chargeInput(_ bytes: Int) {
        guard isOpen, bytes != 0 else { return }
        connection.responderBytes += bytes
        connection.updateMemoryCharge()
    }
}
