import APICommon
import HTTPTransport
import NIOCore

/// Serves `/version` on the client and peer ports.
enum VersionHandler {
    /// Responds to a client. `storage` is left out while the v2 API is on: no etcd with that API has the field, and the
    /// response is then exactly what v2 clients know.
    ///
    /// - Parameter clusterVersion: Empty if the cluster has not agreed on a version yet.
    static func respond(_ configuration: ClientAPIConfiguration, clusterVersion: String, on exchange: HTTPExchange) {
        let version = ReportedVersion(server: configuration.serverVersion, agreed: clusterVersion)
        let hasStorage = version.isAtLeast(.etcd36) && !configuration.isV2Enabled
        respond(
            server: version.server, cluster: version.cluster ?? "",
            storage: hasStorage ? version.storage ?? "unknown" : nil,
            on: exchange)
    }

    /// - Parameter cluster: Empty if the cluster has not agreed on a version yet.
    static func respond(server: String, cluster: String, storage: String? = nil, on exchange: HTTPExchange) {
        var body = ByteBuffer(string: "{\"etcdserver\":")
        body.writeJSONString(server)
        body.writeJSONString(cluster.isEmpty ? "not_decided" : cluster, after: ",\"etcdcluster\":")
        if let storage { body.writeJSONString(storage, after: ",\"storage\":") }
        body.writeStaticString("}")
        exchange.respond(.ok, .json, body: body)
    }
}
