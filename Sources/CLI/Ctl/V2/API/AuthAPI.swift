import FoundationEssentials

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
    /// A request about members, users or roles. `path` follows `/v2/`.
    static func admin(_ method: String, _ path: String, json: String? = nil) -> ClusterRequest {
        ClusterRequest(method: method, path: "/v2/" + path, json: json, acceptsErrorMessage: true)
    }

    static func admin(_ method: String, _ path: String, body: some Encodable) throws -> ClusterRequest {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return admin(method, path, json: String(decoding: try encoder.encode(body), as: UTF8.self))
    }
}
