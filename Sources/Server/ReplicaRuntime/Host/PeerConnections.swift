import Background
import Codec
import NIOCore
import PeerTransport
import Raft
import ReplicaCore
import StorageFiles
import Synchronization
import TLS

/// Connects a replica to `PeerLinks`, in both directions. Confined to the event loop.
final class PeerConnections: PeerNetwork {
    /// Nil until the replica starts.
    private(set) var links: PeerLinks?
    private weak var replica: Replica?
    private let member: MemberID
    private let addresses: PeerAddressRecorder

    init(of member: MemberID, addresses: PeerAddressRecorder) {
        self.member = member
        self.addresses = addresses
    }

    func start(
        _ replica: Replica, _ identity: PeerIdentity, transferDirectory: String, limits: PeerLimits, tls: TLSPolicy,
        loop: any EventLoop,
        logEvent: @escaping (PeerLogEvent) -> Void
    ) {
        self.replica = replica
        let handlers = PeerHandlers(
            accept: { [weak replica] handshake in
                replica?.peers.checkHandshake(of: handshake.from, running: handshake.program)
            },
            received: { [weak replica] messages, _ in replica?.peers.receive(messages) },
            event: { [weak replica] event in replica?.peers.handle(event) },
            log: { [weak replica] event in
                if case .snapshotReceiveFailed(let member, _) = event {
                    replica?.snapshots.handleFailedTransfer(from: member)
                }
                logEvent(event)
            },
            clock: { [weak replica] in replica?.peers.clockReading },
            clockReceived: { [weak replica] time, member in replica?.peers.handleClockReading(time, from: member) },
            snapshotOffered: { [weak replica] header, member in
                replica?.snapshots.admit(header.position, bytes: header.bytes, from: member)
            },
            snapshotReceived: { [weak replica] header, member, path, reply in
                guard let replica else { return reply("stopped") }
                let announced = SnapshotCopy(
                    path: path, position: header.position, configuration: header.configuration,
                    stateHash: header.stateHash)
                replica.snapshots.receive(announced, from: member, term: header.term, reply: reply)
            })
        links = PeerLinks(
            loop: loop, identity: identity, transferDirectory: transferDirectory, limits: limits, tls: tls,
            handlers: handlers)
    }

    var connections: [MemberID: Int64] {
        var connections: [MemberID: Int64] = [:]
        for peer in statistics { connections[peer.member] = peer.connectedFor?.nanoseconds }
        return connections
    }

    func isConnected(_ member: MemberID) -> Bool { links?.isConnected(member) == true }
    func setPeers(_ list: [(MemberID, urls: [String])], removed: Set<MemberID>) {
        links?.setPeers(list, removed: removed)
        // A member that has applied nothing yet knows no members, not even itself.
        if !list.isEmpty { addresses.record(list.filter { $0.0 != member }.flatMap(\.urls)) }
    }

    func send(_ message: PeerMessage) { links?.send(message) }
    func flush() { links?.flush() }
    func broadcastTime() { links?.broadcastTime() }
    func broadcastDiskSpaceAvailable() { links?.broadcastDiskSpaceAvailable() }
    func logRejectedEntry(from member: MemberID, at index: Index) { links?.logEvent(.rejectedEntry(member, index)) }
    func close() { links?.close() }

    func sendSnapshot(
        _ snapshot: OutgoingSnapshot, to member: MemberID, term: Term, completion: @escaping (SnapshotOutcome) -> Void
    ) {
        guard let links else { return completion(.failed("not started")) }
        let header = SnapshotHeader(
            position: snapshot.position, term: term, configuration: snapshot.configuration,
            stateHash: snapshot.stateHash)
        links.sendSnapshot(to: member, header, source: snapshot.source) { completion($0) }
    }

    // MARK: Statistics

    private var statistics: [PeerStatistics] { links?.statistics ?? [] }

    var records: [PeerRecord] {
        statistics.map { peer in
            var record = PeerRecord(id: peer.member.value)
            record.isConnected = peer.connectedFor != nil
            record.disconnects = peer.connectsTotal - (peer.connectedFor == nil ? 0 : 1)
            record.bytesSent = peer.bytesSent
            record.bytesReceived = peer.bytesReceived
            record.sendFailures = peer.messagesDropped
            record.receiveFailures = peer.protocolViolations
            record.roundTrips = peer.roundTrips.histogram
            if let replica { record.snapshots = replica.statistics.snapshots(of: peer.member) }
            return record
        }
    }

    var followers: [FollowerRecord]? {
        guard let followers = replica?.statistics.followers else { return nil }
        return statistics.filter { followers.contains($0.member) }.map { peer in
            var record = FollowerRecord(id: peer.member.value)
            record.successes = peer.appendsSent
            record.failures = peer.messagesDropped
            record.current = peer.roundTrips.lastSeconds * 1000
            record.average = peer.roundTrips.averageSeconds * 1000
            record.deviation = peer.roundTrips.standardDeviationSeconds * 1000
            record.minimum = peer.roundTrips.minimumSeconds * 1000
            record.maximum = peer.roundTrips.maximumSeconds * 1000
            return record
        }
    }

    var appendCounts: (received: UInt64, sent: UInt64) {
        let peers = statistics
        return (peers.reduce(0) { $0 + $1.appendsReceived }, peers.reduce(0) { $0 + $1.appendsSent })
    }
}

/// Keeps `PeerAddresses` up to date without blocking the event loop.
final class PeerAddressRecorder: Sendable {
    private let file: PeerAddresses
    private let latest = Mutex<[String]?>(nil)
    private let writing = Mutex(())

    init(_ directory: DataDirectory) { file = PeerAddresses(in: directory) }

    func record(_ urls: [String]) {
        guard latest.withLock({ exchange(&$0, with: urls) }) != urls else { return }
        BackgroundPool.member.submit { [self] in
            // After a failure, healing has the older addresses and those of the flags.
            writing.withLock { _ in try? file.write(latest.withLock { $0 } ?? []) }
        }
    }
}
