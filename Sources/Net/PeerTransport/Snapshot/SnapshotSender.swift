import Codec
import HTTPTransport
import NIOCore
import Raft

/// Sends one snapshot file to one peer: header, the peer's acceptance, chunks, end frame, the peer's final reply. The file is
/// read off the event loop, only as fast as the peer receives it, with at most two chunks in memory. Confined to the event loop.
final class SnapshotSender: DialedConnectionOwner {
    private enum Phase {
        case opening
        case dialing(DialedConnection)
        /// The header has been sent.
        case offering(DialedConnection)
        case streaming(DialedConnection)
        /// All data has been sent.
        case awaitingReply(DialedConnection)
        case finished
    }

    private let links: PeerLinks
    private let member: MemberID
    private let urls: [HTTPURL]
    private let file: OutgoingFile
    private let bytesPerSecond: Int?
    private let chunkBytes: Int
    private let completion: (SnapshotOutcome) -> Void
    private var header: SnapshotHeader
    private var phase = Phase.opening
    private var urlIndex = 0
    private var isReading = false
    /// Chunks that the kernel has not accepted yet.
    private var unsentChunks = 0
    private var startedAt = NIODeadline.now()
    private var bytesSent: UInt64 = 0
    private var silentSeconds = 0

    init(
        links: PeerLinks, to member: MemberID, urls: [HTTPURL], _ header: SnapshotHeader, path: String, bytesPerSecond: Int?,
        _ completion: @escaping (SnapshotOutcome) -> Void
    ) {
        self.links = links
        self.member = member
        self.urls = urls
        self.header = header
        file = OutgoingFile(path: path)
        self.bytesPerSecond = bytesPerSecond.map { max(1, $0) }
        // At least ten chunks per second, so that a throttled transfer is not mistaken for a stalled one.
        chunkBytes = bytesPerSecond.map { min(links.limits.maxChunkBytes, max(1, $0 / 10)) } ?? links.limits.maxChunkBytes
        self.completion = completion
    }

    func start() {
        let file = file
        links.offLoop({ try file.open() }) { [self] result in
            guard case .opening = phase else { return }
            switch result {
            case .failure(let error): end(.failed("\(error)"))
            case .success(let bytes):
                header.bytes = bytes
                dial()
            }
        }
    }

    private func dial() {
        guard urls.indices.contains(urlIndex) else { return end(.failed("no URL is known for member \(member)")) }
        let connection = DialedConnection(.snapshot, to: member, at: urls[urlIndex], links: links, owner: self)
        phase = .dialing(connection)
        connection.start()
    }

    func connectionOpened(_ connection: DialedConnection) {
        phase = .offering(connection)
        silentSeconds = 0
        links.logEvent(.snapshotSending(member, header.position, bytes: header.bytes))
        connection.write(Frame.wrap(.snapshotHeader) { header.encode(into: &$0) })
        connection.flush()
    }

    func handleFrame(_ kind: FrameKind, _ body: [UInt8], on connection: DialedConnection) {
        guard kind == .snapshotReply, let reply = SnapshotReply.parse(body) else {
            return end(.failed("malformed snapshot reply from the peer"))
        }
        silentSeconds = 0
        if let rejection = reply.rejection { return end(.rejected(rejection)) }
        switch phase {
        case .offering:
            phase = .streaming(connection)
            startedAt = .now()
            pump()
        case .awaitingReply: end(.delivered)
        case .opening, .dialing, .streaming: end(.failed("the peer acknowledged the snapshot before it was complete"))
        case .finished: return
        }
    }

    /// Reads the next chunk if fewer than two are unsent.
    private func pump() {
        guard case .streaming = phase, !isReading, unsentChunks < 2 else { return }
        isReading = true
        if let delay = throttleDelay { return resumeAfter(delay) }
        let file = file
        let count = chunkBytes
        links.offLoop({ try file.next(maxBytes: count) }) { [self] result in
            isReading = false
            guard case .streaming(let connection) = phase else { return }
            switch result {
            case .failure(let error): end(.failed("\(error)"))
            case .success(.end(let last)):
                phase = .awaitingReply(connection)
                silentSeconds = 0
                connection.write(Frame.wrap(.snapshotEnd) { last.encode(into: &$0) })
                connection.flush()
            case .success(.chunk(let frame)):
                bytesSent += UInt64(frame.readableBytes)
                unsentChunks += 1
                connection.send(frame) { [self] _ in
                    unsentChunks -= 1
                    silentSeconds = 0
                    pump()
                }
                pump()
            }
        }
    }

    /// The delay needed to stay within `bytesPerSecond`, if any.
    private var throttleDelay: TimeAmount? {
        guard let bytesPerSecond else { return nil }
        let due = startedAt + .nanoseconds(Int64(Double(bytesSent) / Double(bytesPerSecond) * 1e9))
        let now = NIODeadline.now()
        return due > now ? due - now : nil
    }

    private func resumeAfter(_ delay: TimeAmount) {
        let sender = NIOLoopBound(self, eventLoop: links.loop)
        links.loop.scheduleTask(in: delay) {
            sender.value.isReading = false
            sender.value.pump()
        }
    }

    /// Unused: the completion of `send` drives the next chunk.
    func connectionBecameWritable(_ connection: DialedConnection) {}

    func connectionEnded(_ connection: DialedConnection, _ reason: ConnectionEnd) {
        switch phase {
        case .dialing:
            urlIndex += 1
            if case .notConnected = reason, urlIndex < urls.count { return dial() }
            if case .rejected(let rejection, let peerCluster, _) = reason {
                links.logEvent(.rejectedBy(member, rejection, peerCluster: peerCluster, local: links.identity))
            }
            end(.failed(reason.text))
        case .offering, .streaming, .awaitingReply: end(.failed(reason.text))
        case .opening, .finished: return
        }
    }

    /// Called once a second.
    func checkDeadline() {
        silentSeconds += 1
        switch phase {
        case .awaitingReply where silentSeconds > links.limits.transferReplyTimeoutSeconds,
            .offering where silentSeconds > links.limits.transferIdleTimeoutSeconds,
            .streaming where silentSeconds > links.limits.transferIdleTimeoutSeconds:
            end(.failed("timed out waiting for the peer"))
        case .opening, .dialing, .offering, .streaming, .awaitingReply, .finished: return
        }
    }

    func cancel() { end(.failed("stopped")) }

    private func end(_ outcome: SnapshotOutcome) {
        let previous = phase
        phase = .finished
        switch previous {
        case .finished: return
        case .opening: break
        case .dialing(let connection), .offering(let connection), .streaming(let connection), .awaitingReply(let connection):
            connection.abandon()
        }
        links.removeSender(self)
        links.logEvent(.snapshotSent(member, header.position, outcome))
        completion(outcome)
    }
}
