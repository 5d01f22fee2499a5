import FoundationEssentials
import GoCompat
import HTTPTransport
import NIOCore
import PeerTransport

/// The flags by which a member is recognized at its peer port.
struct JoinIdentity: Codable, Equatable, Sendable {
    let name: String
    /// `--initial-cluster-token`.
    let token: String
    /// All URLs under which the member knows itself.
    var peerURLs: [String]
}

/// The response to `GET /etclite/join` on the peer port. See docs/architecture/auto-join.md.
struct JoinStatus: Codable, Equatable, Sendable {
    static let path = "/etclite/join"
    /// A field of the request, with the caller's ID in hexadecimal. It asks whether that member was removed.
    static let memberField = "Etclite-Member"

    var sender: JoinIdentity
    /// Nil while the data directory is empty.
    var cluster: UInt64?
    var isLeader = false
    /// Of a member with data: its stage, and the members to which it has no connection.
    var stage: BootstrapStage?
    var unreachable: [RunningCluster.Member]?
    /// Of an empty member: its `--initial-cluster`, and the number of its request for admission, if one is in progress.
    var initialCluster: [String] = []
    var attempt: UInt64?
    /// Of an empty member: whether it has `--initial-restore`.
    var restores = false
    /// Of an empty member: the remote archive, if that flag names it.
    var remote: String?
    /// Of an empty member: whether it has `--initial-root-password-file`.
    var hasRootPassword: Bool?
    /// Of an empty member: whether it has set data aside that clients may have written.
    var hasFormerData: Bool?
    /// Of a member with data: the flags with which it would start if it were empty.
    var ifEmpty: JoinFlags?
    /// Set if the sender has a leader, and has applied the removal of the member that `memberField` names.
    var removal: Removal?

    struct Removal: Codable, Equatable, Sendable {
        let member: UInt64
        /// The sender's own ID.
        let sender: UInt64
        /// The sender's `PeerIdentity.importID`.
        let importID: UInt64
    }

    /// Whether this member's own cluster has recorded this very ID as removed. A removal ends a process for good, so
    /// nothing less counts: a follower that lags does not know a new member either.
    ///
    /// - Parameter hasRemoved: Whether this member has applied the removal of an ID. Such a sender no longer speaks for
    ///   the cluster. After `--force-new-cluster` it has the same cluster ID, and records all others as removed.
    func confirmsRemoval(of identity: PeerIdentity, hasRemoved: (UInt64) -> Bool) -> Bool {
        guard let removal, cluster == identity.cluster.value, !hasRemoved(removal.sender) else { return false }
        return removal.member == identity.member.value && !identity.isOfAnotherImport(than: removal.importID)
    }
}

/// The flags on which `JoiningMember.decide` depends.
struct JoinFlags: Codable, Equatable, Sendable {
    let listed: InitialMembers
    let mayBootstrap: Bool
    /// `--initial-restore`; empty for none.
    let restorePath: String
    /// The same, if it names `--archive-remote`.
    let remote: String?
    let hasRootPassword: Bool
    /// Whether the checks of an empty member's start would fail.
    var isRejected = false

    private enum CodingKeys: String, CodingKey {
        case listed, restorePath, remote, hasRootPassword, isRejected
        case mayBootstrap = "mayFound"
    }
}

/// The body of `POST /etclite/join`.
struct JoinRequest: Codable, Sendable {
    /// Must be present. A web page cannot send a field with this prefix.
    static let field = "Sec-Etclite-Join"

    let name: String
    /// `--initial-cluster-token`.
    let token: String
    let peerURLs: [String]
    let attempt: UInt64
    /// The latest `FormatVersion` that the joining member supports.
    let format: Int
}

/// The response to a `JoinRequest` that has succeeded. Otherwise the body is the reason, as text.
struct JoinGrant: Codable, Sendable {
    let cluster: UInt64
    let member: UInt64
    let members: [RunningCluster.Member]
    /// The leader's stage, in which the new member begins.
    let stage: BootstrapStage
}

extension PeerClient {
    struct NoAutoJoin: Error, CustomStringConvertible {
        let description = "it runs without --auto-join; restart it with that flag"
    }

    /// - Parameter member: Asks whether this member was removed.
    func joinStatus(at url: String, about member: UInt64? = nil) async throws -> JoinStatus {
        let headers: HTTPClientHeaders = member.map { [JoinStatus.memberField: MemberIdentity.text($0)] } ?? [:]
        let response = try await get(JoinStatus.path, at: url, headers: headers)
        guard response.status == 200 else {
            if response.status == 404 { throw NoAutoJoin() }
            throw ResponseError(description: "status \(response.status)")
        }
        guard let status = try? CheckedJSON.decode(JoinStatus.self, from: response.body) else {
            throw ResponseError(
                description: "its answer is not understood; check that it runs this release or the previous one")
        }
        return status
    }

    func requestAdmission(_ request: JoinRequest, at url: String) async throws -> JoinGrant {
        let response = try await post(
            request, to: JoinStatus.path, at: url, headers: [JoinRequest.field: "1"], extraSeconds: 27)
        guard response.status == 200 else {
            throw ResponseError(description: String(decoding: response.body, as: UTF8.self))
        }
        return try CheckedJSON.decode(JoinGrant.self, from: response.body)
    }
}

extension HTTPExchange {
    func respond(encoding message: some Encodable) {
        guard let body = try? JSONEncoder().encode(message) else { return respond(.serviceUnavailable, nil) }
        respond(.ok, .json, body: ByteBuffer(bytes: body))
    }
}
