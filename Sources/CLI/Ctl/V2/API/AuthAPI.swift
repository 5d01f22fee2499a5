import FoundationEssentials
import GoCompat
import HTTPTransport

/// A user, as returned by `/v2/auth/users`.
struct UserRecord: Decodable, Sendable {
    let user: String
    /// The server sends complete roles, but only their names are used.
    let roles: [RoleRecord]?
}

/// A role, as returned by `/v2/auth/roles`.
struct RoleRecord: Decodable, Sendable {
    struct Permissions: Codable, Sendable {
        struct Patterns: Codable, Sendable {
            var read: [String]?
            var write: [String]?
        }

        var kv = Patterns()
    }

    let role: String
    let permissions: Permissions?
}

/// The request body that changes a user. Nil fields are omitted.
struct UserChange: Encodable, Sendable {
    let user: String
    var password: String?
    var grant: [String]?
    var revoke: [String]?
}

/// The request body that changes a role. Nil fields are omitted.
struct RoleChange: Encodable, Sendable {
    let role: String
    var permissions: RoleRecord.Permissions?
    var grant: RoleRecord.Permissions?
    var revoke: RoleRecord.Permissions?
}

extension ClusterRequest {
    private static let root = "/v2/auth/"

    private static var encoder: JSONEncoder {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return encoder
    }

    static func read(auth path: String) -> ClusterRequest {
        ClusterRequest(method: "GET", path: root + path, acceptsErrorMessage: true)
    }

    static func change(auth path: String, _ change: some Encodable) throws -> ClusterRequest {
        ClusterRequest(
            method: "PUT", path: root + path, json: String(decoding: try encoder.encode(change), as: UTF8.self),
            acceptsErrorMessage: true)
    }

    static func enableAuth(_ isEnabled: Bool) -> ClusterRequest {
        ClusterRequest(
            method: isEnabled ? "PUT" : "DELETE", path: root + "enable", json: isEnabled ? "" : nil, acceptsErrorMessage: true)
    }

    static func remove(auth path: String) -> ClusterRequest {
        ClusterRequest(method: "DELETE", path: root + path, acceptsErrorMessage: true)
    }
}

extension ClusterClient {
    /// - Throws: `UnexpectedResponse.serverMessage` if the server gives a reason, otherwise `unexpectedStatus`.
    mutating func sendAuthRequest(_ request: ClusterRequest, before deadline: ContinuousClock.Instant?) async throws
        -> HTTPClientResponse
    {
        let response = try await response(to: request, before: deadline)
        guard response.status / 100 == 2 else { throw Self.rejection(in: response) }
        return response
    }

    mutating func sendAuthRequest<Value: Decodable>(
        _ type: Value.Type, _ request: ClusterRequest, before deadline: ContinuousClock.Instant?
    ) async throws -> Value {
        try await sendAuthRequest(request, before: deadline).decoded(as: type)
    }
}
