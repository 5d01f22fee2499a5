import Auth
import GoCompat
import HTTPTransport

/// Parses `/v2/auth` request bodies as etcd does: unknown fields are ignored, null means absent, and a field of the
/// wrong type invalidates the whole body.
enum AuthJSON {
    struct UserRequest {
        var name: AuthName
        var password: [UInt8]
        var roles, grant, revoke: [AuthName]

        /// Whether all names and lists are within `AuthLimits`.
        var isWithinLimits: Bool {
            password.count <= AuthLimits.maxNameBytes && AuthJSON.areWithinLimits([[name], roles, grant, revoke])
        }
    }

    struct RoleRequest {
        var name: AuthName
        var permissions: Permissions
        var grant, revoke: Permissions?

        var isWithinLimits: Bool {
            AuthJSON.areWithinLimits(
                [[name]] + [permissions, grant, revoke].flatMap { [$0?.read ?? [], $0?.write ?? []] })
        }
    }

    private struct Invalid: Error {}

    static func user(_ request: HTTPRequest) throws -> UserRequest {
        let body = try body(of: request)
        return try UserRequest(
            name: text(body?["user"]), password: text(body?["password"]), roles: names(body?["roles"]) ?? [],
            grant: names(body?["grant"]) ?? [], revoke: names(body?["revoke"]) ?? [])
    }

    static func role(_ request: HTTPRequest) throws -> RoleRequest {
        let body = try body(of: request)
        return try RoleRequest(
            name: text(body?["role"]), permissions: permissions(body?["permissions"]) ?? Permissions(),
            grant: permissions(body?["grant"]), revoke: permissions(body?["revoke"]))
    }

    private static func body(of request: HTTPRequest) throws -> JSONValue? {
        if case .tooLarge = request.bodyState { throw Invalid() }
        return try object(JSONValue.parse(request.body.readableBytesUInt8Span.array))
    }

    private static func object(_ value: JSONValue?) throws -> JSONValue? {
        switch value {
        case nil, .null: nil
        case .object: value
        default: throw Invalid()
        }
    }

    private static func text(_ value: JSONValue?) throws -> [UInt8] {
        switch value {
        case nil, .null: []
        case .string(let text): text
        default: throw Invalid()
        }
    }

    private static func names(_ value: JSONValue?) throws -> [AuthName]? {
        switch value {
        case nil, .null: nil
        case .array(let values): try values.map(text)
        default: throw Invalid()
        }
    }

    private static func permissions(_ value: JSONValue?) throws -> Permissions? {
        guard let value = try object(value) else { return nil }
        guard let kv = try object(value["kv"]) else { return Permissions() }
        return try Permissions(read: names(kv["read"]), write: names(kv["write"]))
    }

    private static func areWithinLimits(_ lists: [[AuthName]]) -> Bool {
        lists.allSatisfy { $0.count <= AuthLimits.maxGrants && $0.allSatisfy { $0.count <= AuthLimits.maxNameBytes } }
    }
}
