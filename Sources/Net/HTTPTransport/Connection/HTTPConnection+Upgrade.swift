import NIOCore

extension HTTPExchange {
    /// Upgrades to another protocol (RFC 9110 §7.8), which lasts until `endStream` or `abort` closes the connection.
    ///
    /// `handlers` are added to the pipeline after the connection. They receive input only while the client reads their output.
    ///
    /// - Parameter fields: Writes the header lines of the 101 response, including `Upgrade` and `Connection`.
    package func switchProtocols(fields: (inout ByteBuffer) -> Void, handlers: [any ChannelHandler]) {
        if isOpen { connection.switchProtocols(fields: fields, handlers: handlers) }
    }

    /// Stops or resumes the delivery of bytes to the handlers of `switchProtocols`.
    package func setInputPaused(_ isPaused: Bool) {
        guard isOpen, connection.isUpgraded, connection.isInputPaused != isPaused else { return }
        connection.isInputPaused = isPaused
        if !isPaused { connection.processSoon() }
    }
}

extension HTTPConnection {
    /// Bounds the work and the output that the handlers of another protocol produce between two checks for backpressure.
    private static let maxForwardBytes = 4 << 10

    func switchProtocols(fields: (inout ByteBuffer) -> Void, handlers: [any ChannelHandler]) {
        guard let context, !isHTTP2 else { return close() }
        var head = ByteBuffer(string: "HTTP/1.1 101 Switching Protocols\r\n")
        fields(&head)
        head.writeStaticString("\r\n")
        account.release(.request)
        repeatableRequest = nil
        closeAfterResponse()
        streamIsChunked = false
        phase = .streaming
        mayHaveUnsentParts = true
        isUpgraded = true
        do {
            try context.pipeline.syncOperations.addHandlers(handlers)
        } catch {
            return close()
        }
        enqueueWrite(head, to: context)
        flush()
        if isInputClosed { close() } else if !isProcessing { processSoon() }
    }

    /// Passes buffered input to the upgraded protocol's handlers. Returns whether any was passed.
    func forwardUpgradedInput() -> Bool {
        guard isUpgraded, !isInputPaused, input.readableBytes > 0, isWritable, let context,
            let bytes = withInput({ $0.readSlice(length: min($0.readableBytes, Self.maxForwardBytes)) })
        else { return false }
        context.fireChannelRead(wrapInboundOut(bytes))
        return true
    }
}
