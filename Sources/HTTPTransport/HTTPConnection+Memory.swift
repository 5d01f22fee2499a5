import NIOCore

/// Charges the connection's buffers to the memory budget, and applies backpressure.
extension HTTPConnection {
    /// All bytes for the client that pass through the channel go this way.
    func give(_ bytes: ByteBuffer, to context: ChannelHandlerContext, promise: EventLoopPromise<Void>? = nil) {
        pendingWrites.append(bytes)
        context.write(wrapOutboundOut(bytes), promise: promise)
    }

    func flush() {
        if heldChunk != nil { return listener.sendSoon(self) }
        needsFlush = false
        context?.flush()
        noteHeld()
    }

    /// Brings the account up to date.
    ///
    /// - Parameter exactly: also the few bytes with which a channel still counts as writable. Asking for them is not cheap.
    func noteHeld(exactly: Bool = false) {
        if !pendingWrites.isEmpty || pendingWrites.unsentBytes > 0, exactly || pendingWrites.needsUpdate || !isWritable {
            let unsent = unsentNow
            pendingWrites.update(unsent: unsent, second: listener.second)
        }
        var bytes = pendingWrites.allocatedBytes + requestBytes.head + responderCharge.buffered + body.allocatedBytes
        if input.readableBytes > 0 { bytes += input.storageCapacity }
        if bodyReservation == nil { bytes += requestBytes.body }
        account.addBuffered(bytes - account.bufferedBytes)
    }

    /// Releases what was charged for the request that is now answered.
    func releaseRequest() {
        leavePlace()
        let wasCharged = requestBytes.head + responderCharge.buffered > 0
        account.addState(-responderCharge.state)
        (requestBytes, responderCharge) = ((0, 0), (0, 0))
        if wasCharged { noteHeld() }
    }

    /// More than a little is unsent, and the next request waits until all of it is gone: only then the channel says that it is
    /// writable again.
    var isHeldBack: Bool {
        guard case .head = phase, !isWritable else { return false }
        // What was gathered for one flush may be all of it.
        if needsFlush { flush() }
        return !isWritable
    }

    /// Enough was sent ahead.
    var mustHoldRead: Bool {
        if isWaitingForPlace { return true }
        if isAnswering || waitsForTurn { return input.readableBytes > HTTPServerLimits.pipelinedBytesMax }
        return input.readableBytes > 0 && isHeldBack
    }

    /// A large request is arriving while the budget is exhausted.
    var isTooMuch: Bool {
        guard input.readableBytes + body.readableBytes > HTTPServerLimits.smallBytesMax, listener.budget.isExhausted else {
            return false
        }
        return switch phase {
        case .head, .body: true
        case .answering, .streaming, .lingering, .closed: false
        }
    }

    // MARK: Large request bodies

    /// Reserves memory for a large body. Until it is granted the socket is not read, so the client waits as on a slow network.
    func askForPlace(bytes: Int) {
        let request = generation
        let reservation = listener.budget.reserve(
            bytes, for: .forRequestBody(bytes: bytes), timeout: .seconds(Int64(listener.limits.largeBodyWaitSecondsMax)),
            isWanted: { [weak self] in self?.generation == request },
            resume: { [weak self] reservation in self?.resumeBody(with: reservation) })
        isWaitingForPlace = reservation == nil
        if let reservation { bodyReservation = (reservation, listener.second) } else { deadline = Int.max }
    }

    /// - Parameter reservation: nil when the wait has timed out.
    private func resumeBody(with reservation: MemoryReservation?) {
        isWaitingForPlace = false
        if let reservation {
            bodyReservation = (reservation, listener.second)
            deadline = listener.second + listener.limits.bodySecondsMax
        } else {
            refuse(.overloaded)
        }
        processSoon()
    }

    func leavePlace() {
        isWaitingForPlace = false
        bodyReservation = nil
    }

    /// Takes the reservation from a body that arrives too slowly, or from a request that waits for a lock, if others queue.
    func yieldPlaceIfSlow() {
        guard let (reservation, since) = bodyReservation, listener.budget.hasWaiters(for: reservation.purpose) else { return }
        let silentSeconds = listener.second - max(since, lastReceived)
        let isSilent = isReceivingBody && silentSeconds > HTTPServerLimits.largeBodySilenceMax
        guard isSilent || listener.second - since > listener.limits.largeBodySecondsMax else { return }
        if isReceivingBody { close() } else { leavePlace() }
    }
}

extension HTTPExchange {
    /// The connection's account, to ask whether more may be buffered or sent.
    package var account: MemoryAccount { connection.account }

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
