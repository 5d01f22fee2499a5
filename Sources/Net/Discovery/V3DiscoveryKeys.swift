import EtcdProto
import GRPCTransport
import HTTPTransport
import SwiftProtobuf

/// A gRPC client for the keys of a v3 discovery token, in etcd's layout:
///
///     /_etcd/registry/<token>/_config/size     the number of initial members
///     /_etcd/registry/<token>/members/<id>     name=url,...
///
/// It polls instead of watching, so every request has a deadline.
actor V3DiscoveryKeys: DiscoveryRegistry {
    private let settings: V3DiscoverySettings
    private let client: GRPCClient
    /// The one that answered last comes first.
    private var endpoints: [HTTPURL]
    private let prefix: String
    private var mustAuthenticate: Bool
    private var token: String?

    private static let pollInterval = Duration.milliseconds(500)

    init(_ settings: V3DiscoverySettings, http: HTTPClient) throws(HTTPClientError) {
        self.settings = settings
        client = GRPCClient(http: http.with(serverName: settings.serverName), maxMessageBytes: 4 << 20)
        endpoints = try settings.urls()
        prefix = "/_etcd/registry" + settings.token.split(separator: "/").map { "/" + $0 }.joined()
        mustAuthenticate = !settings.user.isEmpty
    }

    func state() async throws -> DiscoveryState {
        guard let stored = try await range(prefix + "/_config/size").first else { throw DiscoveryError.sizeKeyNotFound }
        guard let size = Int(String(decoding: stored.value, as: UTF8.self)), (1...DiscoveryState.maxSize).contains(size) else {
            throw DiscoveryError.sizeKeyIsBad
        }
        // As in etcd, the range also has the keys that only start with "members", and a value that names no member is skipped.
        let registered = try await range(prefix + "/members", end: prefix + "/membert").map {
            DiscoveryState.Registration(
                id: String(Self.trimmed($0.key).trimmingPrefix(prefix + "/members/")), value: Self.trimmed($0.value),
                createdIndex: UInt64(clamping: $0.createRevision))
        }.filter { $0.value.contains("=") }
        return DiscoveryState(size: size, registered: registered.sorted { $0.createdIndex < $1.createdIndex }, index: 0)
    }

    func register(_ id: String, _ value: String) async throws -> Bool {
        var request = Etcdserverpb_PutRequest()
        (request.key, request.value) = (.init("\(prefix)/members/\(id)".utf8), .init(value.utf8))
        let _: Etcdserverpb_PutResponse = try await call("KV/Put", request)
        return true
    }

    func waitForChange(after index: UInt64) async throws { try await Task.sleep(for: Self.pollInterval) }

    private static func trimmed(_ bytes: some Collection<UInt8>) -> String {
        var text = String(decoding: bytes, as: UTF8.self).drop(while: \.isWhitespace)
        while text.last?.isWhitespace == true { text.removeLast() }
        return String(text)
    }

    private func range(_ key: String, end: String = "") async throws -> [Mvccpb_KeyValue] {
        var request = Etcdserverpb_RangeRequest()
        (request.key, request.rangeEnd) = (.init(key.utf8), .init(end.utf8))
        let response: Etcdserverpb_RangeResponse = try await call("KV/Range", request)
        return response.kvs
    }

    /// Tries each endpoint once.
    private func call<Response: Message>(_ method: String, _ request: some Message) async throws -> Response {
        var reasons: [String] = []
        for url in endpoints {
            do {
                if mustAuthenticate { try await authenticate(at: url) }
                return try await send(method, request, to: url)
            } catch let error as DiscoveryError {
                throw error
            } catch {
                reasons.append("\(url.text): \(error)")
                // The token may have expired, or belong to another endpoint.
                (token, mustAuthenticate) = (nil, !settings.user.isEmpty)
                endpoints.append(endpoints.removeFirst())
            }
        }
        throw DiscoveryOutage(reason: reasons.joined(separator: "; "))
    }

    private func authenticate(at url: HTTPURL) async throws {
        var request = Etcdserverpb_AuthenticateRequest()
        (request.name, request.password) = (settings.user, settings.password)
        do {
            let response: Etcdserverpb_AuthenticateResponse = try await send("Auth/Authenticate", request, to: url)
            token = response.token
        } catch GRPCClient.Failure.status(_, let message) where message.contains("authentication failed") {
            throw DiscoveryError.rejected("\(message); check --discovery-user and --discovery-password")
        } catch GRPCClient.Failure.status(_, let message) where message.contains("authentication is not enabled") {
            token = nil
        }
        mustAuthenticate = false
    }

    private func send<Response: Message>(_ method: String, _ request: some Message, to url: HTTPURL) async throws -> Response {
        // The total includes the time to connect.
        let deadlines = HTTPClientDeadlines(connect: settings.dialTimeout, total: settings.dialTimeout + settings.requestTimeout)
        var response: Response?
        try await client.call(
            url.with(target: "/etcdserverpb." + method), metadata: token.map { ["token": $0] } ?? [:],
            messages: [request.serializedBytes()], deadlines: deadlines
        ) { bytes in
            guard response == nil else { throw GRPCClient.Failure.invalidResponse }
            response = try Response(serializedBytes: bytes)
            return true
        }
        guard let response else { throw GRPCClient.Failure.invalidResponse }
        return response
    }
}
