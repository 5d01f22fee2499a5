import Background
import Codec
import DequeModule
import HTTPTransport
import NIOCore
import Raft

/// Sends one snapshot to one peer: header, the peer's acceptance, chunks, end frame, the peer's final reply. The source
/// is read off the event loop, only as fast as the peer receives it, with at most two chunks in memory. Confined to the
/// event loop.
///
/// No deadline covers the whole transfer. It fails when the peer neither takes data nor answers pings, or when a broken
/// connection cannot be replaced in time.
final class SnapshotSender: DialedConnectionOwner {
    private enum Phase {
        /// Before the first connection, or between two.
        case disconnected
        case dialing(DialedConnection)
        /// The header has been sent.
        case offering(DialedConnection)
        case streaming(DialedConnection)
        /// All data has been sent.
        case awaitingReply(DialedConnection)
        case finished
    }

    /// A position between two chunks, with the checksum of all bytes before it.
    private struct Mark: Sendable {
        var offset: UInt64 = 0
        var checksum = CRC32C()
    }

    /// Covers far more than the sockets between two members can hold.
    private static let maxMarks = 1024
    private static let progressIntervalSeconds = 30

    let member: MemberID
    private let links: PeerLinks
    private let source: CopySource
    private let completion: (SnapshotOutcome) -> Void
    private var header: SnapshotHeader
    private var phase = Phase.disconnected
    /// The rest of the current pass over `PeerLink.snapshotRoutes`.
    private var routes: [HTTPURL?] = []
    private var isReading = false
    /// Chunks that the kernel has not accepted yet.
    private var unsentChunks = 0
    private var sent = Mark()
    /// The latest values of `sent`. The peer resumes at one of them.
    private var marks: Deque<Mark> = []
    /// Whether the peer has accepted the header once.
    private var canPeerResume = false
    /// Set from the first break of a connection until the peer has got further than it was then.
    private var interruption: (offset: UInt64, seconds: Int)?
    private var seconds = 0
    private var silentSeconds = 0

    init(
        links: PeerLinks, to member: MemberID, _ header: SnapshotHeader, source: CopySource,
        _ completion: @escaping (SnapshotOutcome) -> Void
    ) {
        self.links = links
        self.member = member
        self.header = header
        self.header.bytes = source.size
        self.source = source
        self.completion = completion
    }

    func start() {
        routes = links.peers[member]?.snapshotRoutes ?? []
        guard !routes.isEmpty else { return end(.failed("no URL is known for member \(member)")) }
        tryNextRoute()
    }

    private func tryNextRoute() {
        let connection = DialedConnection(.snapshot, to: member, at: routes.removeFirst(), links: links, owner: self)
        phase = .dialing(connection)
        connection.start()
        if connection.isReverse { links.peers[member]?.signal(.snapshotWaiting) }
    }

    func connectionOpened(_ connection: DialedConnection) {
        phase = .offering(connection)
        silentSeconds = 0
        if !canPeerResume { links.logEvent(.snapshotSending(member, header.position, bytes: header.bytes)) }
        connection.write(Frame.wrap(canPeerResume ? .snapshotResume : .snapshotHeader) { header.encode(into: &$0) })
        connection.flush()
    }

    func handleFrame(_ kind: FrameKind, _ body: [UInt8], on connection: DialedConnection) {
        if kind == .pong, canPeerResume {
            silentSeconds = 0
            return
        }
        guard kind == .snapshotReply, let reply = SnapshotReply.parse(body) else {
            return end(.failed("malformed snapshot reply from the peer"))
        }
        silentSeconds = 0
        if let rejection = reply.rejection { return end(.rejected(rejection)) }
        switch phase {
        case .offering:
            guard let offset = reply.offset else { return end(.failed("malformed snapshot reply from the peer")) }
            stream(from: offset, on: connection)
        case .awaitingReply: end(.delivered)
        case .disconnected, .dialing, .streaming:
            end(.failed("the peer acknowledged the snapshot before it was complete"))
        case .finished: return
        }
    }

    private func stream(from offset: UInt64, on connection: DialedConnection) {
        guard let mark = offset == 0 ? Mark() : marks.first(where: { $0.offset == offset }) else {
            return end(.failed("the peer cannot resume the transfer"))
        }
        if canPeerResume { links.logEvent(.snapshotResumed(member, header.position, offset: mark.offset)) }
        marks.removeAll { $0.offset > mark.offset }
        phase = .streaming(connection)
        sent = mark
        canPeerResume = true
        ping(connection)
        pump()
    }

    private func ping(_ connection: DialedConnection) {
        connection.write(Frame.wrap(.ping) { $0.write(UInt64(0)) })
        connection.flush()
    }

    /// Reads the next chunk if fewer than two are unsent.
    private func pump() {
        guard case .streaming(let connection) = phase, !isReading, unsentChunks < 2 else { return }
        guard sent.offset < source.size else {
            phase = .awaitingReply(connection)
            silentSeconds = 0
            connection.write(
                Frame.wrap(.snapshotEnd) {
                    SnapshotEnd(bytes: sent.offset, checksum: sent.checksum.value).encode(into: &$0)
                })
            return connection.flush()
        }
        isReading = true
        let start = sent
        let count = Int(min(UInt64(links.limits.maxChunkBytes), source.size - sent.offset))
        let source = source
        BackgroundPool.member.run(on: links.loop) { () throws -> (frame: ByteBuffer, end: Mark) in
            let bytes = try source.read(start.offset, count)
            var end = start
            end.offset += UInt64(count)
            end.checksum.update(bytes)
            return (Frame.wrap([FrameKind.snapshotChunk.rawValue], followedBy: bytes), end)
        } completion: { [self] result in
            isReading = false
            // The transfer may have resumed elsewhere meanwhile.
            guard case .streaming(let current) = phase, current === connection else { return pump() }
            switch result {
            case .failure(let error): end(.failed("\(error)"))
            case .success(let chunk): send(chunk.frame, upTo: chunk.end, on: connection)
            }
        }
    }

    private func send(_ frame: ByteBuffer, upTo mark: Mark, on connection: DialedConnection) {
        sent = mark
        marks.append(mark)
        if marks.count > Self.maxMarks { marks.removeFirst() }
        if mark.offset > interruption?.offset ?? 0 { interruption = nil }
        unsentChunks += 1
        connection.send(frame) { [self] in
            unsentChunks -= 1
            silentSeconds = 0
            pump()
        }
        pump()
    }

    /// Unused: the completion of `send` drives the next chunk.
    func connectionBecameWritable(_ connection: DialedConnection) {}

    func connectionEnded(_ connection: DialedConnection, _ reason: ConnectionEnd) {
        switch phase {
        case .dialing:
            if !routes.isEmpty { return tryNextRoute() }
            if case .rejected(let rejection, let peerCluster, _) = reason {
                links.logEvent(.rejectedBy(member, rejection, peerCluster: peerCluster, local: links.identity))
                return end(.failed(reason.text))
            }
            interrupt(reason.text)
        case .offering, .streaming, .awaitingReply: interrupt(reason.text)
        case .disconnected, .finished: return
        }
    }

    /// Leaves it to `checkDeadline` to dial again, if the transfer can still be resumed.
    private func interrupt(_ reason: String) {
        guard canPeerResume, interruption?.seconds ?? 0 < links.limits.transferResumeSeconds else {
            return end(.failed(reason))
        }
        let broken = connection
        phase = .disconnected
        interruption = interruption ?? (sent.offset, 0)
        broken?.abandon()
    }

    /// Called once a second.
    func checkDeadline() {
        seconds += 1
        silentSeconds += 1
        interruption?.seconds += 1
        switch phase {
        case .disconnected: return start()
        case .dialing, .finished: return
        case .offering: break
        case .streaming:
            guard seconds.isMultiple(of: Self.progressIntervalSeconds) else { break }
            links.logEvent(.snapshotProgress(member, header.position, sent: sent.offset, bytes: header.bytes))
        case .awaitingReply(let connection): ping(connection)
        }
        if silentSeconds > links.limits.transferIdleTimeoutSeconds { interrupt("timed out waiting for the peer") }
    }

    var connection: DialedConnection? {
        switch phase {
        case .disconnected, .finished: nil
        case .dialing(let connection), .offering(let connection), .streaming(let connection),
            .awaitingReply(let connection):
            connection
        }
    }

    func cancel() { end(.failed("stopped")) }

    private func end(_ outcome: SnapshotOutcome) {
        if case .finished = phase { return }
        let last = connection
        phase = .finished
        last?.abandon()
        links.removeSender(self)
        links.logEvent(.snapshotSent(member, header.position, outcome))
        completion(outcome)
    }
}
