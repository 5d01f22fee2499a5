import Codec
import Members
import Raft

/// Routes the messages and events from `PeerNetwork` to the components.
package final class PeerDispatcher: ReplicaComponent {
    let context: ReplicaContext
    private let membership: Membership
    private let forwarded: ForwardedWrites
    private let leases: Leases
    private let snapshots: Snapshots
    private let startup: Startup
    private let health: HealthMonitor

    init(
        _ context: ReplicaContext, _ membership: Membership, _ forwarded: ForwardedWrites, _ leases: Leases,
        _ snapshots: Snapshots, _ startup: Startup, _ health: HealthMonitor
    ) {
        self.context = context
        self.membership = membership
        self.forwarded = forwarded
        self.leases = leases
        self.snapshots = snapshots
        self.startup = startup
        self.health = health
    }

    /// Returns the reason to reject a peer's handshake, or nil. Must precede the peer's messages.
    package func checkHandshake(of peer: MemberID, running program: MemberProgram) -> HandshakeRejection? {
        membership.state.checkHandshake(of: peer, running: program)
    }

    package func receive(_ messages: [PeerMessage]) {
        guard !disk.isStopping else { return }
        work.perform { for message in messages { receive(message) } }
    }

    private func receive(_ message: PeerMessage) {
        switch message {
        case .raft, .forwarded: raft.step(.received(message))
        case .health(let member, _, let report): health.receive(report, from: member)
        case .stateReport(let member, _, let report):
            if raft.configuration.contains(member) { files.passToArchiver(report, from: member) }
            raft.step(.received(message))
        case .forward(let from, let to, let term, let number, let payloads):
            forwarded.receive(payloads, number: number, from: from, to: to, term: term)
        case .denied(_, _, let term, let request): forwarded.handleDenial(of: request, in: term)
        case .leaseRequest(let member, _, let term, let number, let lease, let renews):
            leases.serveRequest(number, lease, renews: renews, from: member, in: term)
        case .leaseResponse(_, _, _, let number, let response): leases.handleResponse(number, response)
        }
    }

    /// May be called during an update, because a send can close a connection.
    package func handle(_ event: PeerEvent) {
        work.performOrDefer { [self] in
            guard !disk.isStopping else { return }
            switch event {
            case .linkUp(let member):
                startup.decideClusterVersion()
                snapshots.endBackoff(for: member)
            case .diskSpaceAvailable(let member): snapshots.endBackoff(for: member)
            case .linkLost(let member, _): raft.step(.linkLost(member))
            case .memberDown(let member): raft.step(.memberDown(member))
            case .formatTooNew(let member): membership.handleNewerFormat(reportedBy: member)
            case .removedFromCluster(let member): membership.handleRemoval(reportedBy: member)
            }
        }
    }

    /// The clocks to send to peers.
    package var clockReading: ClockReading? {
        disk.isStopping ? nil : clock.reading(leaderTerm: raft.isLeading ? raft.term : nil)
    }

    package func handleClockReading(_ reading: ClockReading, from member: MemberID) {
        if !disk.isStopping { clock.handle(reading, from: member) }
    }
}
