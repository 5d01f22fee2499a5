import Auth
import GoCompat
import HTTPTransport

/// Parses `/v2/auth` request bodies as etcd does: unknown fields are ignored, null means absent, and a field of the wrong type
/// invalidates the whole body.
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

    static func user(_ request: HTTPRequest) -> UserRequest? {
        guard let object = object(request), let name = text(object["user"]), let password = text(object["password"]),
            let roles = names(object["roles"]), let grant = names(object["grant"]), let revoke = names(object["revoke"])
        else { return nil }
        return UserRequest(name: name, password: password, roles: roles ?? [], grant: grant ?? [], revoke: revoke ?? [])
    }

    static func role(_ request: HTTPRequest) -> RoleRequest? {
        guard let object = object(request), let name = text(object["role"]), let given = permissions(object["permissions"]),
            let grant = permissions(object["grant"]), let revoke = permissions(object["revoke"])
        else { return nil }
        return RoleRequest(name: name, permissions: given ?? Permissions(), grant: grant, revoke: revoke)
    }

    private static func object(_ request: HTTPRequest) -> JSONValue? {
        if case .tooLarge = request.bodyState { return nil }
        guard let value = try? JSONValue.parse(request.body.readableBytesUInt8Span.array) else { return nil }
        switch value {
        case .object, .null: return value
        case .bool, .number, .string, .array: return nil
        }
    }

    private static func text(_ value: JSONValue?) -> [UInt8]? {
        switch value {
        case nil, .null: []
        case .string(let text): text
        default: nil
        }
    }

    /// The outer nil means a wrong type; the inner nil means absent.
    private static func names(_ value: JSONValue?) -> [AuthName]?? {
        switch value {
        case nil, .null: return .some(nil)
        case .array(let values):
            var names: [AuthName] = []
            for value in values {
                guard let name = text(value) else { return nil }
                names.append(name)
            }
            return names
        default: return nil
        }
    }

    private static func permissions(_ value: JSONValue?) -> Permissions?? {
        switch value {
        case nil, .null: return .some(nil)
        case .object:
            switch value?["kv"] {
            case nil, .null: return Permissions()
            case .object(let fields):
                let kv = JSONValue.object(fields)
                guard let read = names(kv["read"]), let write = names(kv["write"]) else { return nil }
                return Permissions(read: read, write: write)
            default: return nil
            }
        default: return nil
        }
    }

    private static func areWithinLimits(_ lists: [[AuthName]]) -> Bool {
        lists.allSatisfy { $0.count <= AuthLimits.maxGrants && $0.allSatisfy { $0.count <= AuthLimits.maxNameBytes } }
    }
}
