import Background
import Codec
import DequeModule
import NIOCore
import Raft

/// Receives one snapshot into a file. File operations run off the event loop, one at a time. If the connection breaks,
/// the sender may continue on another for a while. An aborted transfer leaves no file behind. Confined to the event
/// loop.
final class SnapshotReceiver {
    private enum Phase {
        case header
        case chunks
        /// The end frame has arrived and its step is queued.
        case finishing
        /// The file has been passed to the owner.
        case handedOver
        case finished
    }

    private enum Step {
        case create
        case write([UInt8])
        case finish(SnapshotEnd)
    }

    private let links: PeerLinks
    private let member: MemberID
    /// Weak, because the connection retains this receiver.
    private weak var connection: AcceptedConnection?
    private var phase = Phase.header
    private var header: SnapshotHeader?
    private var file: IncomingFile?
    private var steps: Deque<Step> = []
    private var isBusy = false
    private var unwrittenBytes = 0
    private var announcedBytes: UInt64 { header?.bytes ?? 0 }
    private var receivedBytes: UInt64 = 0
    /// Set by the first ping, which shows that the sender has seen the acceptance. Before that, it would not try to
    /// resume.
    private var maySenderResume = false
    /// Set while the transfer has no connection.
    private var interruption: (reason: String, seconds: Int)?

    init(links: PeerLinks, connection: AcceptedConnection, from member: MemberID) {
        self.links = links
        self.connection = connection
        self.member = member
    }

    /// Whether too many received bytes are waiting to be written.
    var isBacklogged: Bool { unwrittenBytes > PeerLimits.maxUnwrittenBytes }

    /// Whether the transfer is waiting for this side rather than for the sender.
    var isWorking: Bool {
        switch phase {
        case .header, .chunks: isBusy
        case .finishing, .handedOver: true
        case .finished: false
        }
    }

    func handleFrame(_ kind: FrameKind, _ body: [UInt8]) {
        var reader = ByteReader(body, from: 1)
        switch (phase, kind) {
        case (.header, .snapshotHeader), (.header, .snapshotResume):
            guard let header = SnapshotHeader(from: &reader) else { return failTransfer("malformed snapshot header") }
            if kind == .snapshotResume, let connection,
                links.receiver?.resume(header, from: member, on: connection) == true
            {
                phase = .finished
            } else {
                begin(header)
            }
        case (.chunks, .ping), (.finishing, .ping), (.handedOver, .ping):
            maySenderResume = true
            connection?.answerPing(body)
        case (.chunks, .snapshotChunk):
            let count = body.count - 1
            guard count > 0, UInt64(count) <= announcedBytes - receivedBytes else {
                return failTransfer("received more data than announced")
            }
            receivedBytes += UInt64(count)
            unwrittenBytes += count
            add(.write(body))
        case (.chunks, .snapshotEnd):
            guard let end = SnapshotEnd(from: &reader), end.bytes == announcedBytes, receivedBytes == announcedBytes
            else {
                return failTransfer("received less data than announced")
            }
            phase = .finishing
            add(.finish(end))
        case (.handedOver, _), (.finished, _): return
        default: failTransfer("unexpected frame of kind \(kind.rawValue)")
        }
    }

    private func begin(_ header: SnapshotHeader) {
        guard let directory = links.transferDirectory else { return reject("this member does not accept snapshots") }
        links.receiver?.abandonIfInterrupted("another snapshot was offered")
        guard links.receiver == nil else { return reject("another snapshot is being received") }
        if let reason = links.handlers.snapshotOffered(header, member) { return reject(reason) }
        links.receiver = self
        self.header = header
        let name = "snapshot-\(header.position.term)-\(header.position.index)-\(links.nextSnapshotNumber())"
        file = IncomingFile(directory: directory, name: name)
        phase = .chunks
        links.logEvent(.snapshotReceiving(member, header.position, bytes: header.bytes))
        add(.create)
    }

    /// Continues on a new connection, if this is the transfer that `header` describes. The checksum at the end covers
    /// the whole file, so parts of two different snapshots are never accepted.
    private func resume(_ header: SnapshotHeader, from member: MemberID, on new: AcceptedConnection) -> Bool {
        guard case .chunks = phase, maySenderResume, member == self.member, header == self.header else { return false }
        // This side may not have noticed yet that the old connection is broken.
        let old = connection
        connection = new
        interruption = nil
        old?.close()
        new.continueSnapshot(with: self)
        new.send(Frame.wrap(SnapshotReply.acceptance(from: receivedBytes)))
        return true
    }

    // MARK: File operations

    private func add(_ step: Step) {
        steps.append(step)
        advance()
    }

    private func advance() {
        guard !isBusy, !steps.isEmpty, let file else { return }
        isBusy = true
        let step = steps.removeFirst()
        BackgroundPool.member.run(on: links.loop) { () throws -> String? in
            switch step {
            case .create: try file.create()
            case .write(let bytes): try file.write(bytes)
            case .finish(let end): return try file.finish(end)
            }
            return nil
        } completion: { [self] result in
            isBusy = false
            handleStepResult(step, result)
        }
    }

    private func handleStepResult(_ step: Step, _ result: Result<String?, any Error>) {
        if case .finished = phase { return cleanUp(completePath: try? result.get()) }
        switch result {
        case .failure(let error): failTransfer("\(error)")
        case .success(let path):
            switch step {
            case .create: connection?.send(Frame.wrap(SnapshotReply.acceptance(from: 0)))
            case .write(let bytes):
                unwrittenBytes -= bytes.count - 1
                if !isBacklogged { connection?.resumeReading() }
            case .finish: if let path { handOver(path) }
            }
            advance()
        }
    }

    private func handOver(_ path: String) {
        guard let header else { return }
        phase = .handedOver
        file = nil
        links.logEvent(.snapshotReceived(member, header.position, bytes: header.bytes))
        links.handlers.snapshotReceived(header, member, path) { [self] rejection in
            guard case .handedOver = phase else { return }
            phase = .finished
            links.receiver = nil
            connection?.send(Frame.wrap(SnapshotReply.frame(rejection)))
            connection?.closeAfterSending()
        }
    }

    // MARK: Failures

    /// Sends a rejection and ends the transfer.
    private func reject(_ reason: String) {
        connection?.send(Frame.wrap(SnapshotReply.frame(reason)))
        connection?.closeAfterSending()
        abandon()
    }

    private func failTransfer(_ reason: String) {
        links.logEvent(.snapshotReceiveFailed(member, reason: reason))
        reject(reason)
    }

    /// Called once a second.
    func checkDeadline() {
        interruption?.seconds += 1
        if let interruption, interruption.seconds > links.limits.transferResumeSeconds {
            abandonIfInterrupted(interruption.reason)
        }
    }

    /// Gives up a transfer that waits for its sender, and admits the next one at once.
    func abandonIfInterrupted(_ reason: String) {
        guard interruption != nil, case .chunks = phase else { return }
        links.logEvent(.snapshotReceiveFailed(member, reason: reason))
        abandon()
        releaseSlot()
    }

    func connectionEnded(_ ended: AcceptedConnection, _ reason: String) {
        guard ended === connection else { return }
        if case .chunks = phase, maySenderResume {
            connection = nil
            interruption = (reason, 0)
            return
        }
        switch phase {
        case .handedOver: return
        case .header, .finished: break
        case .chunks, .finishing: links.logEvent(.snapshotReceiveFailed(member, reason: reason))
        }
        abandon()
    }

    private func abandon() {
        if case .finished = phase { return }
        phase = .finished
        steps = []
        if !isBusy { cleanUp(completePath: nil) }
    }

    /// Runs after the last step: removes the file, then admits the next snapshot.
    private func cleanUp(completePath: String?) {
        guard let file = file.take() else { return releaseSlot() }
        BackgroundPool.member.run(on: links.loop) {
            file.discard()
            // The last step may have renamed the file, and the owner does not know the new name.
            if let completePath { IncomingFile.remove(completePath) }
        } completion: { [self] _ in
            releaseSlot()
        }
    }

    private func releaseSlot() { if links.receiver === self { links.receiver = nil } }
}
