import APICommon
import Codec
import HTTPTransport
import NIOCore
import ReplicaCore
import ReplicaRuntime

/// `GET /etclite/snapshot` on the peer port: streams a snapshot to another member of this cluster that is healing.
///
/// The port's TLS settings authenticate the caller, as they do for Raft messages. Confined to the event loop.
package final class HealingSnapshotEndpoint {
    package static let path = "/etclite/snapshot"
    /// Carries `CLUSTER/MEMBER` of the caller, in hexadecimal. A web page cannot send a field with this prefix.
    package static let callerField = "Sec-Etclite-Member"
    /// Present if only the leader should respond with a snapshot.
    package static let leaderField = "Etclite-Leader-Only"
    /// Present if the last snapshot from this member has failed its verification. The member then checks itself, and
    /// sends none.
    package static let corruptionField = "Etclite-Snapshot-Corrupt"
    /// The status while another member is being served.
    package static let busy = HTTPStatus.conflict
    package static let notLeader = HTTPStatus.misdirectedRequest

    private let replica: ReplicaService
    private var isBusy = false
    private var hasWaiter = false

    package init(_ replica: ReplicaService) { self.replica = replica }

    func respond(to request: HTTPRequest, on exchange: HTTPExchange) {
        func field(_ name: String) -> String? { request.values(of: name).first }
        let status = replica.status
        let callers = replica.members.filter { $0.id != status.memberID }.map { Self.caller(status.clusterID, $0.id) }
        guard let caller = field(Self.callerField), callers.contains(caller) else {
            return reject(exchange, .forbidden, "the caller is not a member of this cluster")
        }
        guard field(Self.corruptionField) == nil else {
            replica.suspect(because: "a healing member has rejected its snapshot as corrupt")
            return reject(exchange, .serviceUnavailable, "it checks its state")
        }
        guard !replica.isQuarantined else { return reject(exchange, .serviceUnavailable, "CORRUPT alarm") }
        guard status.isLeader || field(Self.leaderField) == nil else {
            return reject(exchange, Self.notLeader, "not the leader")
        }
        hasWaiter = isBusy
        guard !isBusy else { return reject(exchange, Self.busy, "another member is fetching a snapshot") }
        isBusy = true
        let copy = replica.makeHealingSnapshot { [self] result in
            switch result {
            case .success(let snapshot):
                snapshot.source.logDownload(by: Array("\(caller)@".utf8) + request.remoteAddress, through: Self.path)
                send(snapshot.source, on: exchange)
            case .failure(let failure):
                isBusy = false
                reject(exchange, .serviceUnavailable, failure.reason)
            }
        }
        exchange.onClose { copy.cancel() }
    }

    package static func caller(_ cluster: UInt64, _ member: UInt64) -> String {
        String(cluster, radix: 16) + "/" + String(member, radix: 16)
    }

    private func send(_ source: CopySource, on exchange: HTTPExchange) {
        let done = { [self] in
            source.close()
            isBusy = false
        }
        // This member may have been quarantined meanwhile.
        guard !replica.isQuarantined else {
            done()
            return reject(exchange, .serviceUnavailable, "the snapshot was discarded")
        }
        exchange.startStream(.ok, .octetStream, contentLength: source.size)
        FileTransfer(source, on: exchange, hasWaiter: { [self] in hasWaiter }, done: done).start()
    }

    private func reject(_ exchange: HTTPExchange, _ status: HTTPStatus, _ reason: String) {
        exchange.respond(status, .text, body: ByteBuffer(string: reason))
    }
}
