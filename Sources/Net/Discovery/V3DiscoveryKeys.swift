import EtcdClient
import EtcdProto
import GoCompat
import HTTPTransport

/// A gRPC client for the keys of a v3 discovery token, in etcd's layout:
///
///     /_etcd/registry/<token>/_config/size     the number of initial members
///     /_etcd/registry/<token>/members/<id>     name=url,...
///
/// It polls instead of watching, so every request has a deadline.
actor V3DiscoveryKeys: DiscoveryRegistry {
    private let settings: V3DiscoverySettings
    private var client: V3Client
    private let prefix: String
    private var mustAuthenticate: Bool

    private static let pollInterval = Duration.milliseconds(500)

    init(_ settings: V3DiscoverySettings, http: HTTPClient) throws(HTTPClientError) {
        self.settings = settings
        var options = V3Client.Settings()
        options.dialTimeout = settings.dialTimeout
        options.callTimeout = settings.dialTimeout + settings.requestTimeout
        // `DiscoveryToken` logs each outage, and backs off.
        options.waitsForCluster = false
        client = V3Client(
            endpoints: try settings.urls().map { V3Endpoint(text: $0.text, url: $0) },
            http: http.with(serverName: settings.serverName), settings: options)
        prefix = "/_etcd/registry" + settings.token.split(separator: "/").map { "/" + $0 }.joined()
        mustAuthenticate = !settings.user.isEmpty
    }

    func state() async throws -> DiscoveryState {
        guard let stored = try await range(prefix + "/_config/size").first else { throw DiscoveryError.sizeKeyNotFound }
        guard let size = Int(String(decoding: stored.value, as: UTF8.self)), (1...DiscoveryState.maxSize).contains(size)
        else {
            throw DiscoveryError.sizeKeyIsBad
        }
        // As in etcd, the range also has the keys that only start with "members", and a value that names no member is
        // skipped.
        let registered = try await range(prefix + "/members", end: prefix + "/membert").map {
            DiscoveryState.Registration(
                id: String(Self.trimmed($0.key).trimmingPrefix(prefix + "/members/")), value: Self.trimmed($0.value),
                createdIndex: UInt64(clamping: $0.createRevision))
        }.filter { $0.value.contains("=") }
        return DiscoveryState(size: size, registered: registered.sorted { $0.createdIndex < $1.createdIndex }, index: 0)
    }

    func register(_ id: String, _ value: String) async throws -> Bool {
        var request = Etcdserverpb_PutRequest()
        request.key = .init("\(prefix)/members/\(id)".utf8)
        request.value = .init(value.utf8)
        _ = try await call(.put, request)
        return true
    }

    func waitForChange(after index: UInt64) async throws { try await Task.sleep(for: Self.pollInterval) }

    private static func trimmed(_ bytes: some Collection<UInt8>) -> String {
        Blanks.trimmed(String(decoding: bytes, as: UTF8.self))
    }

    private func range(_ key: String, end: String = "") async throws -> [Mvccpb_KeyValue] {
        var request = Etcdserverpb_RangeRequest()
        request.key = .init(key.utf8)
        request.rangeEnd = .init(end.utf8)
        return try await call(.range, request).kvs
    }

    private func call<Request, Response>(_ method: RPC<Request, Response>, _ request: Request) async throws -> Response
    {
        do {
            if mustAuthenticate {
                client = try await client.loggedIn(as: (settings.user, settings.password))
                mustAuthenticate = false
            }
            return try await client.call(method, request)
        } catch let failure as V3CallError {
            guard failure.description.contains("authentication failed") else {
                throw DiscoveryOutage(reason: failure.logLine)
            }
            throw DiscoveryError.rejected("\(failure.logLine); check --discovery-user and --discovery-password")
        }
    }
}
