import Foundation
import Testing

@testable import ClientAPI

/// The members of `FakeReplica` have agreed on the cluster version 3.4.0.
@Suite("What depends on the version of the server or the client")
struct VersionTests {
    private func server(_ version: String, isV2Enabled: Bool = true) throws -> APIServer {
        var configuration = ClientAPIConfiguration()
        configuration.serverVersion = version
        configuration.v3.serverVersion = version
        configuration.isV2Enabled = isV2Enabled
        return try APIServer(configuration)
    }

    @Test(
        "/version has the storage version only as etcd 3.6 or later without v2, and no cluster version above the server's",
        arguments: [
            ("3.7.1", true, #"{"etcdserver":"3.7.1","etcdcluster":"3.4.0"}"#),
            ("3.7.1", false, #"{"etcdserver":"3.7.1","etcdcluster":"3.4.0","storage":"3.4.0"}"#),
            ("3.5.24", false, #"{"etcdserver":"3.5.24","etcdcluster":"3.4.0"}"#),
            ("3.3.9", true, #"{"etcdserver":"3.3.9","etcdcluster":"3.3.0"}"#),
        ])
    func versionFollowsReportedRelease(version: String, isV2Enabled: Bool, expected: String) throws {
        #expect(try server(version, isV2Enabled: isV2Enabled).send("GET", "/version").body == expected)
    }

    @Test("A healthy member's /health has an empty reason only without the v2 API")
    func healthyReasonNeedsV2Off() throws {
        #expect(try server("3.7.1").send("GET", "/health").body == #"{"health":"true"}"#)
        #expect(
            try server("3.7.1", isV2Enabled: false).send("GET", "/health").body == #"{"health":"true","reason":""}"#)
    }

    @Test(
        "Status has the quota, the storage version and the downgrade state since 3.6",
        arguments: [("3.5.24", false), ("3.6.0", true)])
    func statusHasNewFieldsSince36(version: String, hasFields: Bool) throws {
        let server = try server(version)
        try server.onLoop { $0.store.quotaBytes = 10_000 }
        let status = try server.send("POST", "/v3/maintenance/status", form: "{}")
        for field in [#""dbSizeQuota":"10000""#, #""storageVersion":"3.4.0""#, #""downgradeInfo":{}"#] {
            #expect(status.contains(field) == hasFields, "\(status)")
        }
    }

    @Test(
        "A learner's error has the code that the client's version retries",
        arguments: [("3.5", 503), ("3.6", 400), ("3.7", 400), ("3.10", 400), ("unknown", 503)])
    func learnerErrorFollowsClientVersion(version: String, status: Int) throws {
        let server = try APIServer()
        try server.onLoop { $0.store.isLearner = true }
        let fields = "Grpc-Metadata-Client-Api-Version: \(version)\r\n"
        let response = try server.send("POST", "/v3/kv/put", form: "{}", fields: fields)
        #expect(response.status == status && response.contains("rpc not supported for learner"), "\(response)")
        #expect(try server.send("POST", "/v3/watch", form: "{}", fields: fields).status == status)
    }

    @Test("HashKV reports the compaction revision -1 until the first compaction")
    func hashReportsCompactionRevision() throws {
        let server = try APIServer()
        _ = try server.send("POST", "/v3/kv/put", form: #"{"key":"YQ=="}"#)
        #expect(try server.send("POST", "/v3/maintenance/hashkv", form: "{}").contains(#""compact_revision":"-1""#))
        _ = try server.send("POST", "/v3/kv/compaction", form: #"{"revision":2}"#)
        #expect(try server.send("POST", "/v3/maintenance/hashkv", form: "{}").contains(#""compact_revision":"2""#))
    }
}
