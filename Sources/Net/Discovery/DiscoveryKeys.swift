import GoCompat
import HTTPTransport

/// A v2 API client for the keys under a discovery URL.
struct DiscoveryKeys: DiscoveryRegistry {
    /// The scheme, server and path of the discovery URL.
    let directory: HTTPURL
    let http: HTTPClient

    /// The timeout of all requests except watches.
    private static let requestTimeoutSeconds = 5
    /// Watches are reissued after this time, to detect a service that disappeared without closing the connection.
    private static let watchTimeoutSeconds = 300
    private static let maxBodyBytes = 4 << 20

    /// The values of `errorCode` that are expected.
    private enum ErrorCode {
        static let keyNotFound = 100
        static let nodeExists = 105
    }

    private struct Node: Decodable {
        let key: String?
        let value: String?
        let dir: Bool?
        let nodes: [Node]?
        let createdIndex: UInt64?

        var name: String { key.map { String($0.split(separator: "/").last ?? "") } ?? "" }
    }

    private struct KeysResponse: Decodable {
        let node: Node?
        let errorCode: Int?
        let message: String?
        let cause: String?
        let index: UInt64?

        var rejection: DiscoveryError {
            .rejected("\(errorCode ?? 0): \(message ?? "") (\(cause ?? "")) [\(index ?? 0)]")
        }
    }

    func state() async throws -> DiscoveryState {
        let (size, _) = try await fetch("GET", "/_config/size?quorum=false&recursive=false&sorted=false")
        if size.errorCode == ErrorCode.keyNotFound { throw DiscoveryError.sizeKeyNotFound }
        guard let text = size.node?.value else {
            throw size.errorCode == nil ? DiscoveryError.badEndpoint : size.rejection
        }
        guard text.utf8.allSatisfy({ (0x30...0x39).contains($0) }), let count = Int(text),
            (1...DiscoveryState.maxSize).contains(count)
        else {
            throw DiscoveryError.sizeKeyIsBad
        }
        let (listing, index) = try await fetch("GET", "?quorum=false&recursive=false&sorted=false")
        guard let node = listing.node else { throw listing.rejection }
        guard node.dir == true else { throw DiscoveryError.badEndpoint }
        let registered = (node.nodes ?? []).filter { $0.name != "_config" }.map {
            DiscoveryState.Registration(id: $0.name, value: $0.value ?? "", createdIndex: $0.createdIndex ?? 0)
        }
        return DiscoveryState(
            size: count, registered: registered.sorted { $0.createdIndex < $1.createdIndex }, index: index)
    }

    /// - Returns: False if the key already existed.
    func register(_ id: String, _ value: String) async throws -> Bool {
        let (decoded, _) = try await fetch(
            "PUT", "/\(id)?prevExist=false", form: "value=\(GoText.queryEscaped(value.utf8))")
        if decoded.errorCode == ErrorCode.nodeExists { return false }
        guard decoded.errorCode == nil else { throw decoded.rejection }
        return true
    }

    /// Returns when something below the directory may have changed after `index`.
    func waitForChange(after index: UInt64) async throws {
        let target = "?quorum=false&recursive=true&sorted=false&wait=true&waitIndex=\(index &+ 1)"
        do {
            _ = try await send("GET", target, seconds: Self.watchTimeoutSeconds)
        } catch HTTPClientError.timedOut(.total, _) {
            // The caller rereads the state and watches again.
        } catch {
            throw DiscoveryOutage(reason: "\(error)")
        }
    }

    private func fetch(_ method: String, _ target: String, form: String? = nil) async throws -> (
        KeysResponse, index: UInt64
    ) {
        let response: HTTPClientResponse
        do {
            response = try await send(method, target, form: form, seconds: Self.requestTimeoutSeconds)
        } catch {
            throw DiscoveryOutage(reason: "\(error)")
        }
        guard response.status < 500 else { throw DiscoveryOutage(reason: "status \(response.status)") }
        guard let decoded = try? CheckedJSON.decode(KeysResponse.self, from: response.body) else {
            throw DiscoveryError.badEndpoint
        }
        if decoded.node == nil, decoded.errorCode == nil {
            throw decoded.message.map { DiscoveryError.rejected($0) } ?? .badEndpoint
        }
        return (decoded, response.headers["X-Etcd-Index"].flatMap { UInt64($0) } ?? 0)
    }

    private func send(
        _ method: String, _ target: String, form: String? = nil, seconds: Int
    ) async throws -> HTTPClientResponse {
        var headers = HTTPClientHeaders()
        if form != nil { headers.append("Content-Type", "application/x-www-form-urlencoded") }
        let deadlines = HTTPClientDeadlines(connect: .seconds(Self.requestTimeoutSeconds), total: .seconds(seconds))
        let request = HTTPClientRequest(
            method: method, url: directory.appending(target), headers: headers, body: form.map { Array($0.utf8) },
            deadlines: deadlines)
        return try await http.response(to: request, maxBodyBytes: Self.maxBodyBytes)
    }
}
