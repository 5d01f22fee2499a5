import ClientAPI
import HTTPTransport
import ReplicaCore
import ReplicaRuntime

/// Responds with 503 on the peer port until a joining member knows its ID, so that callers do not wait for it.
final class BootstrapHandler: HTTPResponder {
    func respond(to request: HTTPRequest, on exchange: HTTPExchange) { exchange.respond(.serviceUnavailable, nil) }
}

extension PeerHandler {
    /// The handler of an initial member that still waits for the others. It lists the initial members without client URLs.
    convenience init(_ bootstrap: BootstrapCluster, configuration: ClientAPIConfiguration) {
        let members = bootstrap.members.map { MemberRecord(id: $0.id, name: $0.name, peerURLs: $0.peerURLs, clientURLs: []) }
        self.init(configuration: configuration) {
            PeerPortInfo(clusterID: bootstrap.clusterID, clusterVersion: "", members: members, now: WallClock.systemTime)
        }
    }
}
