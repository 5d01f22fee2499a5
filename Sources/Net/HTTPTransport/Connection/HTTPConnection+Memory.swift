import NIOCore

/// Charges the connection's buffers to the memory budget, and applies backpressure.
extension HTTPConnection: MemoryOwner {
    var isWaitingForClient: Bool {
        pendingWrites.unsentBytes > 0 || account.bufferedBytes > 0 && !isAwaitingBodyReservation && (isUpgraded || !isResponding)
    }

    var delaysOthers: Bool { responseReservation?.delaysOthers == true }

    /// Every write to the channel goes through here, so that it is accounted for.
    func enqueueWrite(_ bytes: ByteBuffer, to context: ChannelHandlerContext, promise: EventLoopPromise<Void>? = nil) {
        pendingWrites.append(bytes)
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
            let (unsent, sent) = (currentUnsentBytes, pendingWrites.sentBytes)
            pendingWrites.update(unsent: unsent, second: listener.second)
            responseReservation?.pace.transferredBytes += pendingWrites.sentBytes - sent
        }
        if pendingWrites.isEmpty, !isResponding { responseReservation = nil }
        var bytes = pendingWrites.allocatedBytes + requestBytes.head + responderCharge.buffered + body.allocatedBytes
        if input.readableBytes > 0 { bytes += input.storageCapacity }
        if bodyReservation == nil { bytes += requestBytes.body }
        account.addBuffered(bytes - account.bufferedBytes)
    }

    /// Releases the charges of the request that has just completed.
    func releaseRequest() {
        (bodyReservation, repeatableRequest) = (nil, nil)
        let wasCharged = requestBytes.head + responderCharge.buffered > 0
        account.addState(-responderCharge.state)
        (requestBytes, responderCharge) = ((0, 0), (0, 0))
        if wasCharged { updateMemoryCharge() }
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
        if isAwaitingBodyReservation { return true }
        if isResponding || isAwaitingTimeSlice { return input.readableBytes > HTTPServerLimits.maxPipelinedBytes }
        return input.readableBytes > 0 && isBlockedOnWrites
    }

    /// A large request is arriving while the budget is overdrawn.
    var isRequestOverBudget: Bool {
        guard input.readableBytes + body.readableBytes > HTTPServerLimits.maxSmallMessageBytes, listener.budget.isOverdrawn else {
            return false
        }
        return switch phase {
        case .head, .body: true
        case .responding, .streaming, .lingering, .closed: false
        }
    }

    // MARK: Reservations

    /// Returns false if the response has to wait. The exchange then ends, and `request` is served again on its turn.
    func reserveResponseMemory(bytes: Int, orRepeat request: HTTPRequest) -> Bool {
        let reservation = MemoryReservation(in: listener.budget, for: .forResponse(bytes: bytes), address: remoteAddress)
        responseReservation = reservation
        let isGranted = reservation.grow(to: bytes) { [self] in
            listener.responder.respond(to: request, on: HTTPExchange(connection: self, generation: generation))
        }
        if !isGranted { (generation, onClose, onInputClosed) = (generation &+ 1, nil, nil) }
        return isGranted
    }

    var isAwaitingBodyReservation: Bool { bodyReservation?.reservation.isWaiting == true }

    /// Reserves memory for a large body. Until it is granted the socket is not read, so the client waits as on a slow network.
    func reserveBodyMemory(bytes: Int) {
        let reservation = MemoryReservation(in: listener.budget, for: .forRequestBody(bytes: bytes), address: remoteAddress)
        bodyReservation = (reservation, listener.second)
        let isGranted = reservation.grow(to: bytes) { [self] in
            bodyReservation?.since = listener.second
            deadline = listener.second + listener.limits.bodyTimeoutSeconds
            processSoon()
        }
        if !isGranted { deadline = Int.max }
    }

    /// If other requests are queued, revokes the reservation of a transfer that is too slow or of a request that waits for a lock.
    func revokeSlowReservations() {
        if responseReservation?.isTooSlow(isWaitingForClient: !pendingWrites.isEmpty) == true { listener.budget.evict(account) }
        guard let (reservation, since) = bodyReservation, reservation.delaysOthers else { return }
        let silentSeconds = listener.second - max(since, lastReceived)
        let isSilent = isReceivingBody && silentSeconds > HTTPServerLimits.largeBodyIdleTimeoutSeconds
        guard isSilent || listener.second - since > listener.limits.largeBodyTimeoutSeconds else { return }
        if isReceivingBody { close() } else { bodyReservation = nil }
    }
}

extension HTTPExchange {
    /// The connection's memory account, which decides whether more may be buffered or sent.
    package var account: MemoryAccount { connection.account }

    /// Keeps the reservation of the coming response until that is sent.
    package func hold(_ reservation: MemoryReservation?) { if isOpen { connection.responseReservation = reservation } }

    /// Charges buffers that the responder holds for this request; negative to release. The end of the exchange releases the rest.
    package func chargeBuffered(_ bytes: Int) {
        guard isOpen, bytes != 0 else { return }
        connection.responderCharge.buffered += bytes
        connection.account.addBuffered(bytes)
    }

    /// As `chargeBuffered`, for state such as watches.
    package func chargeState(_ bytes: Int) {
        guard isOpen else { return }
        connection.responderCharge.state += bytes
        connection.account.addState(bytes)
    }
}
