import HTTPTransport
import TLS

/// The settings of v3 discovery: `--discovery-token`, `--discovery-endpoints` and their companions.
package struct V3DiscoverySettings: Equatable, Sendable {
    package var token = ""
    package var endpoints: [String] = []
    package var dialTimeout = Duration.seconds(2)
    package var requestTimeout = Duration.seconds(5)
    package var tls = TLSSettings()
    /// The name that the service's certificate must have; nil for the host of the endpoint.
    package var serverName: String?
    /// Whether an endpoint without a scheme uses TLS even if no other TLS setting is given.
    package var requiresTLS = false
    /// Empty for no authentication.
    package var user = ""
    package var password = ""

    package init() {}

    /// Parses the endpoints as etcd's client does: `http` and `https` decide on TLS, and otherwise the TLS settings do.
    package func urls() throws(HTTPClientError) -> [HTTPURL] {
        let suffix = requiresTLS || !tls.isEmpty || tls.trustsAnyServer || serverName != nil ? "s" : ""
        return try endpoints.map { (endpoint) throws(HTTPClientError) in
            for (scheme, suffix) in [("unix:", suffix), ("unixs:", "s")] where endpoint.hasPrefix(scheme) {
                return try HTTPURL(parsing: "unix\(suffix)://" + endpoint.dropFirst(scheme.count).trimmingPrefix("//"))
            }
            return try HTTPURL(parsing: endpoint.contains("://") ? endpoint : "http\(suffix)://" + endpoint)
        }
    }
}
