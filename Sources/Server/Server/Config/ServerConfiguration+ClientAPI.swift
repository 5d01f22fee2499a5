import ClientAPI
import StorageFiles
import V3API

extension ServerConfiguration {
    /// The settings of the client API that follow from the options alone.
    var clientAPI: ClientAPIConfiguration {
        var api = ClientAPIConfiguration()
        api.corsOrigins = corsOrigins
        api.hostWhitelist = hostWhitelist
        api.isV2Enabled = enableV2
        api.accessPolicy = accessPolicy
        api.isJSONEnabled = enableJSON
        api.serverVersion = etcdVersion
        api.v3.serverVersion = etcdVersion
        api.v3.compactionRetention = compactionRetention
        api.v3.maxRequestBytes = Int(clamping: maxRequestBytes)
        api.v3.maxTxnOps = Int(clamping: maxTxnOperations)
        api.v3.recordsLatency = isMetricsPageExtensive
        api.v3.slowRequests = slowRequests
        api.featureGates = featureGates
        api.requestTimeoutMilliseconds = requestTimeoutMilliseconds
        api.bcryptCost = Failpoint.limit("ETCLITE_BCRYPT_COST", otherwise: bcryptCost)
        return api
    }
}
