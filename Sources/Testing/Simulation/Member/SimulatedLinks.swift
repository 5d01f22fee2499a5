import Codec
import Members
import Raft
import RaftLog
import ReplicaCore

/// The peer connections of one process, on `SimulatedNetwork`.
///
/// Unlike the real ones, they stay open when the peer is removed from the cluster, so Raft must cope with its messages.
final class SimulatedLinks: PeerNetwork {
    /// A clock reading, with the simulated time at which it was taken.
    typealias TimeMessage = (reading: ClockReading, sent: UInt64)

    /// It travels with each message, because a real connection delivers it ahead of all later ones.
    private(set) var lastTime: TimeMessage?
    private var timesReceived: [MemberID: UInt64] = [:]
    private let loop: SimulatedLoop
    /// The simulated time of each accepted handshake.
    private var connectedAt: [MemberID: UInt64] = [:]
    /// The latest round of heartbeats that this process has sent.
    private(set) var lastRound: UInt64 = 0

    private var world: World { loop.world }
    private var peers: [SimulatedMember] { world.runningMembers.filter { $0.id != loop.id } }

    init(_ loop: SimulatedLoop) { self.loop = loop }

    // MARK: Connections

    var connections: [MemberID: Int64] { connectedAt.mapValues { Int64(world.now - $0) * 1000 } }

    func isConnected(_ member: MemberID) -> Bool { connectedAt[member] != nil }
    func setPeers(_ list: [(MemberID, urls: [String])], removed: Set<MemberID>) {}
    func close() {}

    /// Exchanges handshakes with the running peers. If one is lost, the next message repeats it.
    func connect() {
        let id = loop.id
        for peer in peers {
            let other = peer.id
            signal(peer) { _ = $0.links.accept(id, by: $0.replica) }
            if let member = world.running(loop.process) {
                peer.links.signal(member) { _ = $0.links.accept(other, by: $0.replica) }
            }
        }
    }

    /// Checks the peer's handshake unless it is connected. Returns false if the replica rejects it.
    func accept(_ peer: MemberID, by replica: Replica) -> Bool {
        guard connectedAt[peer] == nil else { return true }
        let program = world.settings.configuration(of: peer).program
        guard replica.peers.checkHandshake(of: peer, running: program) == nil else {
            // All members support the same formats, so the peer has been removed.
            world.count("handshakes of removed members")
            if let removed = world.hosts[world.hostIndex(of: peer)].member {
                signal(removed) { [id = loop.id] in $0.replica.peers.handle(.removedFromCluster(by: id)) }
            }
            return false
        }
        connectedAt[peer] = world.now
        replica.peers.handle(.linkUp(peer))
        return true
    }

    /// Records that the peer's process has ended. The next one needs a new handshake.
    func disconnect(_ peer: MemberID) { connectedAt[peer] = nil }

    // MARK: Messages

    func send(_ message: PeerMessage) {
        guard let member = world.running(loop.process) else { return }
        checkDurability(of: message, member.log)
        if case .health = message, world.settings.plantedBug == .unnoticedHang { return }
        if lastTime.map({ world.now >= $0.sent + 1_000_000 }) ?? true { broadcastTime() }
        guard case .raft(let raft, _) = message else { return world.send(message, from: member) }
        switch raft.body {
        case .heartbeat(let round, _): lastRound = max(lastRound, round)
        case .announcementReply: world.count("announcement replies")
        default: break
        }
        world.send(world.settings.plantedBug?.distort(sent: raft, by: member) ?? message, from: member)
    }

    func receive(_ message: PeerMessage, by member: SimulatedMember) {
        guard case .raft(let raft, let payloads) = message else { return member.replica.peers.receive([message]) }
        member.replica.peers.receive(
            world.settings.plantedBug?.distort(received: raft, payloads, by: member) ?? [message])
    }

    func flush() {}

    func broadcastTime() {
        guard let time = world.running(loop.process)?.replica.peers.clockReading else { return }
        lastTime = (time, max(world.now, (lastTime?.sent ?? 0) + 1))
    }

    func receive(_ time: TimeMessage, from peer: MemberID, by replica: Replica) {
        guard time.sent > timesReceived[peer] ?? 0 else { return }
        timesReceived[peer] = time.sent
        replica.peers.handleClockReading(time.reading, from: peer)
    }

    func broadcastDiskSpaceAvailable() {
        for peer in peers { signal(peer) { [id = loop.id] in $0.replica.peers.handle(.diskSpaceAvailable(id)) } }
    }

    /// Sends one of the transport's own messages.
    private func signal(_ peer: SimulatedMember, _ onArrival: @escaping MemberStep) {
        guard let delay = world.network.delays(from: loop.id, to: peer.id, at: world.now).first else { return }
        peer.loop.run(after: delay, onArrival)
    }

    func sendSnapshot(
        _ snapshot: OutgoingSnapshot, to member: MemberID, term: Term, completion: @escaping (SnapshotOutcome) -> Void
    ) {
        guard let bytes = try? snapshot.source.read(0, Int(snapshot.source.size)) else {
            return completion(.failed("unreadable"))
        }
        world.count("snapshots sent")
        world.hosts[world.hostIndex(of: member)].hasNeededSnapshot = true
        world.traceEvent("\(loop.id) sends \(member) a snapshot at index \(snapshot.position.index)")
        let transfer = SnapshotTransfer(
            from: loop.process, to: member, term: term, snapshot: snapshot, bytes: bytes, completion: completion)
        world.schedule(after: loop.random.within(world.settings.snapshotTime), .snapshotArrives(transfer))
    }

    // MARK: Checks

    func logRejectedEntry(from member: MemberID, at index: Index) {
        world.checks.report("appends", "\(loop.id) rejects entry \(index)")
    }

    /// Checks that a vote, an acknowledgement or an announcement is backed by the state on disk.
    private func checkDurability(of message: PeerMessage, _ log: LogStore) {
        guard case .raft(let message, _) = message else { return }
        let id = loop.id
        func checkVote(for candidate: MemberID) {
            let stored = log.hardState
            if !(stored.term > message.term || (stored.term == message.term && stored.vote == candidate)) {
                world.checks.report(
                    "durability", "the vote of \(id) for \(candidate) in term \(message.term) is not on its disk")
            }
            world.checks.voted(id, for: candidate, in: message.term)
        }
        switch message.body {
        case .voteReply(granted: true): checkVote(for: message.to)
        case .vote: checkVote(for: id)
        case .announcement(_, let durable):
            if durable > loop.host.synced[message.term] ?? 0 {
                world.checks.report("durability", "\(id) announces entry \(durable), which is not on its disk")
            }
        case .appendAccepted(let matched):
            if matched > log.tail.position.index, log.hardState.term == message.term {
                world.checks.report(
                    "durability", "\(id) acknowledges entry \(matched), its disk ends at \(log.tail.position.index)")
            }
        default: break
        }
    }
}
