import Ctl
import GoCompat
import HTTPTransport

/// Single requests of the v2 API, at the endpoints of an `InspectClient`.
package final class V2Client {
    /// Key not found, compare failed, not a file, not a directory, key exists, directory not empty.
    private static let conflictCodes: Set = [100, 101, 102, 104, 105, 108]

    static let notServed: CommandError = CommandError(
        v3:
            "an endpoint does not serve the v2 API; give --endpoints the URLs of --listen-client-http-urls, and check --enable-v2"
    )

    private var client: ClusterClient
    private let timeout: Duration

    package init(_ connection: InspectClient, console: Console) throws {
        let options = try GlobalOptions(
            FlagParser(flags: GlobalOptions.flags).parse(["--timeout", "0s"]), environment: [:])
        client = ClusterClient(
            endpoints: connection.v3.endpoints.map(\.url), http: connection.v3.http.keepingConnection(),
            options: options,
            console: console, authorization: connection.authorization)
        timeout = connection.queryTimeout
    }

    /// A linearizable read. The node is nil if it does not exist.
    package func get(_ key: [UInt8], isRecursive: Bool = false) async throws -> (
        node: KeyNode?, response: HTTPClientResponse
    ) {
        let query: [String: String] = isRecursive ? ["quorum": "true", "recursive": "true"] : ["quorum": "true"]
        let response: HTTPClientResponse = try await response(to: ClusterRequest("GET", key: key, query: query))
        return (try Self.result(of: response)?.node, response)
    }

    /// Returns the v2 index once a member answers again, as after an election.
    package func awaitCluster(reading key: [UInt8]) async throws -> Int64 {
        let deadline: ContinuousClock.Instant = .now + timeout
        while true {
            do {
                return Self.index(of: try await get(key).response)
            } catch  where error.isV2Outage && .now < deadline {
                try await Task.sleep(for: .milliseconds(200))
            }
        }
    }

    /// Whether the key is known not to have changed between two indexes. Only a watch shows that: a member that has
    /// reached `end` answers it at once if the key has changed, or if it no longer knows.
    package func isUnchanged(_ key: [UInt8], after start: Int64, upTo end: Int64) async -> Bool {
        let watch = ClusterRequest("GET", key: key, query: ["wait": "true", "waitIndex": "\(start + 1)"])
        guard let head = await client.head(ofIdle: watch, for: .seconds(3)), head.status == 200 else { return false }
        return head.headers["X-Etcd-Index"].flatMap { Int64($0) } ?? 0 >= end
    }

    static func index(of response: HTTPClientResponse) -> Int64 {
        response.headers["X-Etcd-Index"].flatMap { Int64($0) } ?? 0
    }

    /// Returns nil if the node is not as the request requires.
    package static func result(of response: HTTPClientResponse) throws -> KeyResponse? {
        do {
            return try KeyResponse(response)
        } catch UnexpectedResponse.etcdError(let code, _, _, _) where Self.conflictCodes.contains(code) {
            return nil
        }
    }

    package func response(to request: ClusterRequest) async throws -> HTTPClientResponse {
        let response: HTTPClientResponse = try await client.response(to: request, before: .now + timeout)
        guard response.status != 404 || response.headers["Content-Type"] == "application/json" else {
            throw Self.notServed
        }
        return response
    }
}
