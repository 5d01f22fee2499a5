import APICommon
import HTTPTransport
import Members
import NIOCore
import ReplicaCore
import V2API

/// The cluster information that the peer port serves over HTTP.
package struct PeerPortInfo: Sendable {
    package var clusterID: UInt64
    /// Empty until the cluster has agreed on a version.
    package var clusterVersion: String
    package var format = FormatVersion.initial
    package var members: [MemberRecord]
    /// Unix time in nanoseconds.
    package var now: Int64

    package init(clusterID: UInt64, clusterVersion: String, members: [MemberRecord], now: Int64) {
        self.clusterID = clusterID
        self.clusterVersion = clusterVersion
        self.members = members
        self.now = now
    }

    package init(_ status: ReplicaStatus, members: [MemberRecord]) {
        self.init(clusterID: status.clusterID, clusterVersion: status.clusterVersion, members: members, now: status.now)
        format = status.format
    }
}

/// Serves the peer port's HTTP endpoints, which check no users. Proxies, joining members and some clients read the
/// member list here. Confined to the listener's event loop, on which it calls `info`.
package final class PeerHandler: HTTPResponder {
    /// Returns the `FormatVersion` as a JSON number, so that a program that is too old does not join.
    package static let formatPath = "/etclite/format"

    private let info: () -> PeerPortInfo
    private let configuration: ClientAPIConfiguration
    private let clusterID = ClusterIDField()
    /// Nil until the replica exists.
    package var snapshots: HealingSnapshotEndpoint?

    package init(configuration: ClientAPIConfiguration, info: @escaping () -> PeerPortInfo) {
        self.info = info
        self.configuration = configuration
    }

    package func respond(to request: HTTPRequest, on exchange: HTTPExchange) {
        switch request.withTarget({ RequestPath.parse($0) }) {
        case .malformed: HTTPResponses.badRequest(exchange)
        case .redirect(let location): HTTPResponses.redirect(exchange, verb: request.verb, to: location)
        case .clean(let path, _): serve(path.span, request, on: exchange)
        }
    }

    private func serve(_ path: Span<UInt8>, _ request: HTTPRequest, on exchange: HTTPExchange) {
        if let snapshots, request.verb == .get, request.target == HealingSnapshotEndpoint.path {
            return snapshots.respond(to: request, on: exchange)
        }
        if request.verb == .get, request.target == Self.formatPath {
            return exchange.respond(.ok, .json, body: ByteBuffer(string: "\(info().format)"))
        }
        let isMembers = path.equals("/members")
        let isVersion = path.equals("/version")
        guard isMembers || isVersion || path.equals("/raft/probing") else { return HTTPResponses.notFound(exchange) }
        guard request.verb == .get else { return HTTPResponses.methodNotAllowed(exchange, allowed: "GET") }
        if isMembers {
            respondWithMembers(on: exchange)
        } else if isVersion {
            VersionHandler.respond(server: configuration.serverVersion, cluster: info().clusterVersion, on: exchange)
        } else {
            var body = ByteBuffer(string: "{\"OK\":true,\"Now\":\"")
            body.writeTime(info().now)
            body.writeStaticString("\"}\n")
            exchange.respond(.ok, .json, body: body)
        }
    }

    /// The format differs from that of the client port: a bare array, decimal IDs, and empty fields omitted.
    private func respondWithMembers(on exchange: HTTPExchange) {
        var body = ByteBuffer()
        let info = info()
        body.writeJSONArray(info.members.sorted { $0.id < $1.id }, after: "") { body, member in
            body.writeString("{\"id\":\(member.id)")
            body.writeStrings(member.peerURLs, after: ",\"peerURLs\":")
            if member.isLearner { body.writeStaticString(",\"isLearner\":true") }
            if !member.name.isEmpty { body.writeJSONString(member.name, after: ",\"name\":") }
            if !member.clientURLs.isEmpty { body.writeStrings(member.clientURLs, after: ",\"clientURLs\":") }
            body.writeStaticString("}")
        }
        body.writeStaticString("\n")
        HTTPResponses.json(exchange, .ok, body, clusterID: clusterID.fields(for: info.clusterID))
    }
}
