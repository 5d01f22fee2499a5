import Codec
import NIOCore
import Raft

/// Sending on the outbound stream to the peer.
extension PeerLink {
    func send(_ message: PeerMessage) {
        guard let open else {
            statistics.messagesDropped += 1
            return
        }
        let size = PeerMessageCodec.maxSize(of: message)
        guard PeerMessageCodec.canEncode(message), size <= links.limits.maxFrameBytes - Frame.headerBytes else {
            statistics.messagesDropped += 1
            return links.logEvent(.unsendable(member))
        }
        guard hasCapacity(for: size, on: open) else {
            statistics.messagesDropped += 1
            return links.logEvent(.queueFull(member))
        }
        sendQueue.add(message, size: size)
        statistics.messagesSent += 1
        if message.isAppend { statistics.appendsSent += 1 }
        if sendQueue.isBatchFull { sendBatch(on: open) }
        links.needsFlush(self)
    }

    private func hasCapacity(for size: Int, on connection: DialedConnection) -> Bool {
        if !sendQueue.hasBulk { hugeMessageBytes = 0 }
        if size > PeerLimits.hugeMessageBytes, hugeMessageBytes == 0, hasCapacity(for: 0, on: connection) {
            hugeMessageBytes = size
            return true
        }
        let available = links.limits.maxQueueBytes + hugeMessageBytes - size
        if unsentBytes + sendQueue.bytes <= available { return true }
        unsentBytes = connection.unsentBytes
        return unsentBytes + sendQueue.bytes <= available
    }

    /// Called at the end of an event-loop tick, and when the channel becomes writable.
    func flush() {
        guard !isPumping else { return }
        isPumping = true
        var bytes = 0
        // Any of these calls may close the connection or change its writability, so both are checked on each iteration.
        while let open {
            sendBatch(on: open)
            let before = bytes
            // Flush after each part: the TLS handler holds writes until then, and the channel would stay writable for
            // any amount.
            while open.isWritable, bytes - before < PeerLimits.partBytes, let frame = sendQueue.takeBulk() {
                bytes += frame.readableBytes
                write(frame, on: open)
            }
            open.flush()
            guard bytes > before, open.isWritable, bytes < PeerLimits.maxBytesPerTick else { break }
        }
        isPumping = false
        guard let open else { return }
        // Send the rest in a later tick, after other work.
        if sendQueue.bytes > 0, open.isWritable { links.needsFlush(self) }
    }

    func connectionBecameWritable(_ connection: DialedConnection) {
        guard open === connection, sendQueue.hasBulk else { return }
        links.needsFlush(self)
    }

    private func sendBatch(on connection: DialedConnection) {
        if let frame = sendQueue.takeBatch() { write(frame, on: connection) }
    }

    private func write(_ frame: ByteBuffer, on connection: DialedConnection) {
        statistics.bytesSent += UInt64(frame.readableBytes)
        unsentBytes += frame.readableBytes
        connection.write(frame)
    }

    /// Sends the cluster time ahead of all later messages.
    func sendTime() {
        guard let open, let time = links.handlers.clock() else { return }
        open.write(Frame.wrap(.time) { time.write(to: &$0) })
        open.flush()
    }

    /// Sends a frame without a payload.
    func signal(_ kind: FrameKind) {
        open?.write(Frame.wrap(kind) { _ in })
        links.needsFlush(self)
    }

    /// Called when a connection opens and when the addresses change.
    func sendAddresses() {
        guard let open, !links.addresses.isEmpty else { return }
        // An oversized address would make the peer close the connection, and could not be dialed anyway.
        let addresses = links.addresses.map { Array($0.utf8) }.filter { $0.count <= PeerLimits.maxAddressBytes }
            .prefix(PeerLimits.maxAddresses)
        open.write(
            Frame.wrap(.addresses) { writer in
                writer.write(UInt8(addresses.count))
                for address in addresses { writer.write(address) }
            })
        links.needsFlush(self)
    }

    /// Queued messages are lost with their connection.
    func dropQueuedMessages() {
        statistics.messagesDropped += UInt64(sendQueue.messages)
        sendQueue.removeAll()
        unsentBytes = 0
        silentSeconds = 0
        acceptedAtLastCheck = 0
        hadBacklog = false
    }

    func handleFrame(_ kind: FrameKind, _ body: [UInt8], on connection: DialedConnection) {
        guard open === connection else { return }
        var reader = ByteReader(body, from: 1)
        guard kind == .pong, let sent = reader.readWord() else {
            return connection.end(.broken("expected a pong frame"))
        }
        silentSeconds = 0
        let now = NIODeadline.now().uptimeNanoseconds
        // The echoed value is untrusted.
        if sent <= now { statistics.roundTrips.record(Double(now - sent) / 1e9) }
    }

    /// Called once a second. The peer counts as alive if it answers a ping or the socket drains an existing backlog.
    /// Queuing more bytes is not progress.
    func checkAndPing() {
        guard let open else { return }
        let unsent = open.unsentBytes
        unsentBytes = unsent
        let accepted = open.writtenBytes - unsent
        silentSeconds = hadBacklog && accepted > acceptedAtLastCheck ? 0 : silentSeconds + 1
        acceptedAtLastCheck = accepted
        hadBacklog = unsent > 0
        if silentSeconds > links.limits.idleTimeoutSeconds { return open.end(.broken("the peer stopped responding")) }
        sendTime()
        open.write(Frame.wrap(.ping) { $0.write(NIODeadline.now().uptimeNanoseconds) })
        flush()
    }
}
