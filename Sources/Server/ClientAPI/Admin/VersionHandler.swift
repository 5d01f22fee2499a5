import HTTPTransport
import NIOCore

/// Serves `/version` on the client and peer ports.
enum VersionHandler {
    /// - Parameter clusterVersion: Empty if the cluster has not agreed on a version yet.
    static func respond(_ configuration: ClientAPIConfiguration, clusterVersion: String, on exchange: HTTPExchange) {
        var body = ByteBuffer(string: "{\"etcdserver\":")
        body.writeJSONString(configuration.serverVersion)
        body.writeStaticString(",\"etcdcluster\":")
        body.writeJSONString(clusterVersion.isEmpty ? "not_decided" : clusterVersion)
        body.writeStaticString("}")
        exchange.respond(.ok, .json, body: body)
    }
}
