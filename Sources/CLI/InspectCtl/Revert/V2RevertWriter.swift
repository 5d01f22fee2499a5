import Ctl
import GoCompat
import HTTPTransport

/// Reverts v2 nodes one at a time, since v2 has no transactions. Files are guarded by `prevIndex` or `prevExist=false`.
///
/// The API has no guard for an existing directory. It is read just before the write instead, and is never deleted
/// recursively, so it stays if it contains any node.
struct V2RevertWriter: RevertWriter {
    /// Key not found, compare failed, not a file, not a directory, key exists, directory not empty.
    private static let conflictCodes: Set = [100, 101, 102, 104, 105, 108]

    private var client: ClusterClient
    private let timeout: Duration
    /// The cluster's TTL clock in nanoseconds.
    private let now: () -> Int64
    private(set) var revisions: [Int64] = []

    init(_ connection: InspectClient, console: Console, now: @escaping () -> Int64) throws {
        let options = try GlobalOptions(
            FlagParser(flags: GlobalOptions.flags).parse(["--timeout", "0s"]), environment: [:])
        client = ClusterClient(
            endpoints: connection.v3.endpoints.map(\.url), http: connection.v3.http.keepingConnection(),
            options: options,
            console: console, authorization: connection.authorization)
        timeout = connection.queryTimeout
        self.now = now
    }

    func liveLeases(among leases: Set<Int64>) -> Set<Int64> { [] }

    func finish(report: (RevertStep) -> Void) {}

    mutating func write(_ step: RevertStep, report: (RevertStep) -> Void) async throws {
        let isWritten = try await write(step)
        report(step.with(isWritten ? .written : try await isReverted(step) ? .alreadyReverted : .conflict))
    }

    mutating func exists(_ path: [UInt8]) async throws -> Bool { try await read(path) != nil }

    /// The history is also served at a port that has no v2 API.
    mutating func requireAPI() async throws {
        // Any answer of the API will do, and this request reads no listing and waits for no quorum.
        _ = try await response(to: ClusterRequest("GET", key: Array("/_etclite-revert".utf8), query: [:]))
    }

    /// Returns false if a guard failed.
    private mutating func write(_ step: RevertStep) async throws -> Bool {
        var condition = ["prevExist": "false"]
        if let current = step.current {
            if current.isDirectory {
                guard let node = try await read(step.key), node.isDirectory, node.createdIndex == current.created else {
                    return false
                }
            }
            condition =
                current.isDirectory ? ["dir": "true", "prevExist": "true"] : ["prevIndex": "\(current.modified)"]
            if step.target?.isDirectory != current.isDirectory {
                condition["prevExist"] = nil
                guard try await change("DELETE", step.key, condition) else { return false }
                condition = ["prevExist": "false"]
            }
        }
        guard let target = step.target else { return true }
        if target.isDirectory { condition["dir"] = "true" }
        var form = target.isDirectory ? [:] : ["value": target.value]
        if let expiration = target.expiration {
            let seconds = (Int128(expiration) - Int128(now()) + 999_999_999) / 1_000_000_000
            form["ttl"] = Array("\(max(seconds, 1))".utf8)
        }
        return try await change("PUT", step.key, condition, form)
    }

    /// Whether the change that was in the way has the wanted result, as the last write of a killed run would.
    private mutating func isReverted(_ step: RevertStep) async throws -> Bool {
        let node = try await read(step.key)
        guard let node, let target = step.target else { return node == nil && step.target == nil }
        return node.isDirectory == target.isDirectory && node.value.utf8.elementsEqual(target.value)
            && (node.expiration == nil) == (target.expiration == nil)
    }

    private mutating func read(_ key: [UInt8]) async throws -> KeyNode? { try await get(key).node }

    /// A linearizable read. The node is nil if it does not exist.
    mutating func get(_ key: [UInt8], isRecursive: Bool = false) async throws -> (
        node: KeyNode?, response: HTTPClientResponse
    ) {
        let query: [String: String] = isRecursive ? ["quorum": "true", "recursive": "true"] : ["quorum": "true"]
        let response: HTTPClientResponse = try await response(to: ClusterRequest("GET", key: key, query: query))
        return (try Self.result(of: response)?.node, response)
    }

    private mutating func change(
        _ method: String, _ key: [UInt8], _ query: [String: String], _ form: [String: [UInt8]]? = nil
    )
        async throws -> Bool
    {
        let request = ClusterRequest(method, key: key, query: query, form: form)
        guard let response = try Self.result(of: await response(to: request)) else { return false }
        revisions.append(Int64(clamping: response.node.modifiedIndex))
        if query["dir"] != nil, response.previous?.isDirectory == false {
            throw CommandError(
                v3:
                    "another client replaced the directory \(response.node.key) by a file at the moment of the write, and that file "
                    + "was overwritten; `etclitectl history --v2` has its value")
        }
        return true
    }

    /// Returns nil if the node is not as the request requires.
    private static func result(of response: HTTPClientResponse) throws -> KeyResponse? {
        do {
            return try KeyResponse(response)
        } catch UnexpectedResponse.etcdError(let code, _, _, _) where Self.conflictCodes.contains(code) {
            return nil
        }
    }

    private mutating func response(to request: ClusterRequest) async throws -> HTTPClientResponse {
        let response: HTTPClientResponse = try await client.response(to: request, before: .now + timeout)
        guard response.status != 404 || response.headers["Content-Type"] == "application/json" else {
            throw CommandError(
                v3:
                    "an endpoint does not serve the v2 API; give --endpoints the URLs of --listen-client-http-urls, and check --enable-v2"
            )
        }
        return response
    }
}
