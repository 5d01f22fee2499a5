import Discovery
import GoCompat
import HTTPTransport
import Logging
import Members
import NIOCore
import ReplicaCore
import ReplicaRuntime
import StorageFiles

/// `/etclite/join` on the peer port of a running member with `--auto-join`. On the leader, it admits joining members.
///
/// The port's TLS settings authenticate the caller. Confined to the event loop. See docs/architecture/auto-join.md.
final class JoinEndpoint: HTTPResponder {
    /// The stage that this member has recorded.
    var stage: BootstrapStage
    /// See `JoinStatus.ifEmpty`.
    var ifEmpty: JoinFlags?
    private let replica: ReplicaService
    private let listed: InitialMembers
    private let client: PeerClient
    private let next: any HTTPResponder
    private let log = Logger(label: "auto-join")
    private var isAdmitting = false

    private static let maxRequestBytes = 4096

    init(
        _ replica: ReplicaService, listed: InitialMembers, stage: BootstrapStage, client: PeerClient,
        next: any HTTPResponder
    ) {
        self.replica = replica
        self.listed = listed
        self.stage = stage
        self.client = client
        self.next = next
    }

    func respond(to request: HTTPRequest, on exchange: HTTPExchange) {
        guard request.target == JoinStatus.path else { return next.respond(to: request, on: exchange) }
        if request.verb == .get {
            var status = ownStatus
            status.removal = removal(askedBy: request)
            return exchange.respond(encoding: status)
        }
        guard request.verb == .post, !request.values(of: JoinRequest.field).isEmpty,
            request.body.readableBytes <= Self.maxRequestBytes,
            let join = try? CheckedJSON.decode(JoinRequest.self, from: Array(request.body.readableBytesView)),
            !join.peerURLs.isEmpty,
            join.peerURLs.allSatisfy({ (try? EndpointURL(parsing: $0[...]))?.text == $0 })
        else { return exchange.respond(.badRequest, .text, body: ByteBuffer(string: "invalid request")) }
        guard !isAdmitting else {
            return exchange.respond(.conflict, .text, body: ByteBuffer(string: "it is admitting another member"))
        }
        isAdmitting = true
        // Chosen before the call, so that the member of a later attempt cannot be taken for the lost one.
        let lost = replica.members.first { InitialMembers.overlap($0.peerURLs, join.peerURLs) }
        replica.loop.makeFutureWithTask { [client] in
            for url in join.peerURLs {
                guard try await client.joinStatus(at: url).attempt == join.attempt else {
                    throw PeerClient.ResponseError(description: "another process answers at \(url)")
                }
            }
        }.assumeIsolated().whenComplete { [self] result in
            if case .failure(let error) = result {
                return reject("cannot call it back: \(error); check --initial-advertise-peer-urls", on: exchange)
            }
            if let reason = obstacle(to: join, replacing: lost) { return reject(reason, on: exchange) }
            if let lost { replace(lost, with: join, on: exchange) } else { add(join, on: exchange) }
        }
    }

    private var ownStatus: JoinStatus {
        let status = replica.status
        let members = replica.members
        var sender = listed.own
        sender.peerURLs = Set(sender.peerURLs + members.filter { $0.id == status.memberID }.flatMap(\.peerURLs))
            .sorted()
        let unreachable = members.filter { $0.id != status.memberID && !replica.isConnected(to: $0.id) }
            .map { RunningCluster.Member(id: $0.id, peerURLs: $0.peerURLs) }
        return JoinStatus(
            sender: sender, cluster: status.clusterID, isLeader: status.isLeader, stage: stage,
            unreachable: unreachable, ifEmpty: ifEmpty
        )
    }

    /// Only a member with a leader speaks for its cluster. Another may be left over from an earlier one with the same IDs.
    private func removal(askedBy request: HTTPRequest) -> JoinStatus.Removal? {
        guard let member = request.values(of: JoinStatus.memberField).first.flatMap({ UInt64($0, radix: 16) }),
            replica.status.leader != 0, replica.hasRemoved(member), let own = replica.peerLinks?.identity
        else { return nil }
        return JoinStatus.Removal(member: member, sender: own.member.value, importID: own.importID)
    }

    private func obstacle(to join: JoinRequest, replacing lost: MemberRecord?) -> String? {
        let status = replica.status
        guard status.isLeader else { return "it is no longer the leader" }
        guard join.token == listed.own.token else {
            return "it has another --initial-cluster-token; correct that flag, or --initial-cluster"
        }
        guard join.format >= status.format else {
            return
                "the cluster has format \(status.format), and it supports only formats up to \(join.format); use the cluster's release"
        }
        if let namesake = replica.members.first(where: { $0.name == join.name && $0.id != lost?.id }) {
            return "a member with another peer URL has this name; choose another --name, or run: "
                + "etclitectl member remove \(MemberIdentity.text(namesake.id))"
        }
        guard let lost, lost.id == status.memberID || replica.isConnected(to: lost.id) else { return nil }
        return "member \(MemberIdentity.text(lost.id)) has this peer URL, and is alive; stop one of the two"
    }

    private func replace(_ lost: MemberRecord, with join: JoinRequest, on exchange: HTTPExchange) {
        replica.memberChanges.change(.remove(lost.id)) { [self] result in
            guard case .done = result else { return reject(Self.reason(result), on: exchange) }
            log.warning("removed member \(MemberIdentity.text(lost.id)), because an empty one now runs at its peer URL")
            Failpoint.hit("auto-join.removed")
            add(join, on: exchange)
        }
    }

    private func add(_ join: JoinRequest, on exchange: HTTPExchange) {
        replica.memberChanges.addLearner(peerURLs: join.peerURLs) { [self] result in
            guard case .done(let added?) = result else { return reject(Self.reason(result), on: exchange) }
            isAdmitting = false
            let members = replica.members.map { RunningCluster.Member(id: $0.id, peerURLs: $0.peerURLs, name: $0.name) }
            exchange.respond(
                encoding: JoinGrant(cluster: replica.status.clusterID, member: added.id, members: members, stage: stage)
            )
        }
    }

    private static func reason(_ result: MemberChangeResult) -> String {
        switch result {
        case .rejected(let reason): "\(reason); if that lasts, see: etclitectl member list"
        case .unavailable: "the cluster takes no change now; if that lasts, see the leader's log"
        case .done, .idExists, .urlExists, .unknown, .removed: "the members have just changed"
        }
    }

    private func reject(_ reason: String, on exchange: HTTPExchange) {
        isAdmitting = false
        exchange.respond(.serviceUnavailable, .text, body: ByteBuffer(string: reason))
    }
}

extension ReplicaService {
    /// An empty member asks only those of its `--initial-cluster` before it bootstraps a cluster.
    func warnOfMembers(missingFrom listed: InitialMembers) {
        let listedURLs = Array(listed.peerURLs.values.joined())
        let unlisted = members.map(\.peerURLs).filter { !InitialMembers.overlap($0, listedURLs) }
        guard !unlisted.isEmpty else { return }
        let urls = unlisted.joined().joined(separator: ", ")
        Logger(label: "auto-join").warning(
            "--initial-cluster lacks \(urls), so this member could bootstrap a second cluster if it lost its data; list all members"
        )
    }

    /// Proposes this member's promotion until it is a voter. Called on the loop, once it has caught up.
    func promoteSelf() {
        let id = status.memberID
        guard members.contains(where: { $0.id == id && $0.isLearner }) else { return }
        Failpoint.hit("auto-join.caught-up")
        memberChanges.promote(member: id) { [self] _ in loop.scheduleTask(in: .seconds(1)) { self.promoteSelf() } }
    }
}
