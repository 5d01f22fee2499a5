import APICommon
import ReplicaCore
import ReplicaRuntime
import TLS
import V3API

/// The operator's settings for the client API.
package struct ClientAPIConfiguration: Sendable {
    /// The origins from which browsers may send requests (`--cors`); `*` allows all.
    package var corsOrigins = ["*"]
    /// The names that clients may use in `Host` (`--host-whitelist`); `*` allows all. Not checked on TLS connections.
    package var hostWhitelist = ["*"]
    /// If false, every path under `/v2` returns 404.
    package var isV2Enabled = true
    package var accessPolicy = AccessPolicy()
    /// The cost of new password hashes (`--bcrypt-cost`).
    package var bcryptCost = PasswordHash().cost
    /// If false, the v3 API is served over gRPC only, and every path under `/v3` returns 404.
    package var isJSONEnabled = true
    /// The etcd version that `/version` reports.
    package var serverVersion = "3.4.23"
    package var v3 = V3Settings()
    /// The etclite version, for `/metrics`.
    package var productVersion = "0.0.0"
    /// The time that a request may wait for the member to become ready; the same as the timeout of a write.
    package var requestTimeoutMilliseconds = 7000
    /// The time that `/health` and `/readyz` allow for their quorum read.
    package var probeTimeoutMilliseconds = 1000
    /// Sets the process's log level by its upper-case name. Returns false for an unknown name.
    package var setLogLevel: @Sendable (String) -> Bool = { _ in false }
    /// Returns the current metrics of the certificates of the `client` and `peer` ports.
    package var certificates: @Sendable () -> [(port: String, metrics: TLSPolicy.TLSMetrics)] = { [] }
    package var featureGates: [FeatureGateState] = []
    /// The source of the scrub's metrics.
    package var scrubber: Scrubber?
    /// Whether `--initial-root-password-file` is set.
    package var hasRootPassword: Bool = false
    package var loopTurns = LoopTurns()

    package init() {}
}

/// A feature gate of etcd, for `/metrics`.
package struct FeatureGateState: Equatable, Sendable {
    let name: String
    let isBeta: Bool
    let isEnabled: Bool

    package init(name: String, isBeta: Bool, isEnabled: Bool) {
        self.name = name
        self.isBeta = isBeta
        self.isEnabled = isEnabled
    }
}
