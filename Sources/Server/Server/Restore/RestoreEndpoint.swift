import GoCompat
import HTTPTransport
import Recovery
import ReplicaRuntime

/// The answer to a restored host that has sent its vote.
struct RestoreAnswer: Codable, Sendable {
    /// The asking host's member in a cluster that a quorum has just confirmed.
    enum Place: String, Codable, Sendable {
        /// It has never run, so the host may take it.
        case free
        case used, removed
    }

    let vote: RestoreVote
    /// Nil unless the votes match, and the answering member's cluster serves.
    var place: Place?
}

/// `/etclite/restore` on the peer port of one of several restored hosts. A request and its answer each carry a vote, so two
/// hosts agree even if only one can dial the other.
///
/// The port's TLS settings authenticate the caller. Confined to the event loop. See docs/architecture/restore.md.
final class RestoreEndpoint: HTTPResponder {
    private let vote: RestoreVote
    private let replica: ReplicaService?
    private let next: any HTTPResponder
    private let onVote: (RestoreVote) -> Void

    fileprivate static let path: String = "/etclite/restore"
    /// A web page cannot send a request with this header field.
    fileprivate static let field: String = "X-Etclite-Restore"
    private static let maxRequestBytes: Int = 64 << 10

    /// - Parameters:
    ///   - replica: Nil until the member runs.
    ///   - next: Serves all other requests.
    init(
        _ vote: RestoreVote, replica: ReplicaService?, next: any HTTPResponder,
        onVote: @escaping (RestoreVote) -> Void = { _ in }
    ) {
        self.vote = vote
        self.replica = replica
        self.next = next
        self.onVote = onVote
    }

    func respond(to request: HTTPRequest, on exchange: HTTPExchange) {
        guard request.target == Self.path else { return next.respond(to: request, on: exchange) }
        guard request.verb == .post, !request.values(of: Self.field).isEmpty,
            request.body.readableBytes <= Self.maxRequestBytes,
            let other = try? CheckedJSON.decode(RestoreVote.self, from: Array(request.body.readableBytesView))
        else { return exchange.respond(.badRequest, .text, body: .init(string: "invalid request")) }
        onVote(other)
        // A host that the result names must get it at once, because the quorum may need that host.
        guard let replica, replica.status.leader != 0, vote.matches(other),
            let member = vote.result?.members[other.own.name], member != other.own.number
        else { return exchange.respond(encoding: RestoreAnswer(vote: vote)) }
        // A member that is left from an earlier restore has no quorum, and must not get one through this host.
        replica.reads.waitForReadIndex { [vote] failure in
            let place: RestoreAnswer.Place? = failure == nil ? Self.place(of: member, in: replica) : nil
            exchange.respond(encoding: RestoreAnswer(vote: vote, place: place))
        }
    }

    private static func place(of member: UInt64, in replica: ReplicaService) -> RestoreAnswer.Place {
        guard let record = replica.members.first(where: { $0.id == member }) else { return .removed }
        return record.clientURLs.isEmpty && !replica.memberChanges.hasAcknowledged(member) ? .free : .used
    }
}

extension PeerClient {
    func exchange(_ vote: RestoreVote, with url: String) async throws -> RestoreAnswer {
        let response: HTTPClientResponse = try await post(
            vote, to: RestoreEndpoint.path, at: url, headers: [RestoreEndpoint.field: "1"])
        guard response.status == 200 else {
            throw ResponseError(
                description: response.status == 404 ? "this release has not restored it" : "status \(response.status)")
        }
        return try CheckedJSON.decode(RestoreAnswer.self, from: response.body)
    }
}
