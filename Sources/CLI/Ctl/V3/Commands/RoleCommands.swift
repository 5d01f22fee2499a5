import EtcdProto
import FoundationEssentials
import GoCompat
import OperatorText
import SwiftProtobuf

/// The v3 `role` commands.
extension V3 {
    enum RoleCommands {
        @Sendable static func add(_ invocation: Invocation) async throws {
            let name = try invocation.singleArgument("role add command requires role name as its argument")
            let response = try await invocation.connect().call(.roleAdd, .with { $0.name = name })
            try invocation.printer.print(done: response, response.header, "Role \(name) created")
        }

        @Sendable static func delete(_ invocation: Invocation) async throws {
            let name = try invocation.singleArgument("role delete command requires role name as its argument")
            let response = try await invocation.connect().call(.roleDelete, .with { $0.role = name })
            try invocation.printer.print(done: response, response.header, "Role \(name) deleted")
        }

        @Sendable static func get(_ invocation: Invocation) async throws {
            let name = try invocation.singleArgument("role get command requires role name as its argument")
            try invocation.printer.print(
                role: name, await invocation.connect().call(.roleGet, .with { $0.role = name }))
        }

        @Sendable static func list(_ invocation: Invocation) async throws {
            try invocation.requireArguments(0, "role list command requires no arguments")
            let response = try await invocation.connect().call(.roleList)
            try invocation.printer.print(
                response, simple: { $0.add(rows: response.roles.map { [SafeText.escaped($0.utf8)] }) },
                fields: { lines in
                    invocation.printer.addFields(response.header, to: &lines)
                    lines.add("\"Roles\" :" + response.roles.map { " " + GoFormat.quoted($0) }.joined())
                })
        }

        @Sendable static func grantPermission(_ invocation: Invocation) async throws {
            let arguments = invocation.arguments
            guard arguments.count >= 3 else {
                throw CommandError(
                    usage: "role grant command requires role name, permission type, and key [endkey] as its argument")
            }
            guard let type = Authpb_Permission.TypeEnum.allCases.first(where: { $0.name == arguments[1].uppercased() })
            else {
                throw CommandError(usage: "invalid permission type: \(arguments[1])")
            }
            let range = try range(invocation.flags, Array(invocation.operands.dropFirst(2)))
            let request = Etcdserverpb_AuthRoleGrantPermissionRequest.with {
                $0.name = arguments[0]
                $0.perm.permType = type
                $0.perm.key = Data(range.key)
                $0.perm.rangeEnd = Data(range.end)
            }
            let response = try await invocation.connect().call(.roleGrantPermission, request)
            try invocation.printer.print(done: response, response.header, "Role \(arguments[0]) updated")
        }

        @Sendable static func revokePermission(_ invocation: Invocation) async throws {
            let arguments = invocation.arguments
            guard arguments.count >= 2 else {
                throw CommandError(
                    usage: "role revoke-permission command requires role name and key [endkey] as its argument")
            }
            let range = try range(invocation.flags, Array(invocation.operands.dropFirst()))
            let request = Etcdserverpb_AuthRoleRevokePermissionRequest.with {
                $0.role = arguments[0]
                $0.key = Data(range.key)
                $0.rangeEnd = Data(range.end)
            }
            let response = try await invocation.connect().call(.roleRevokePermission, request)
            let key = String(decoding: invocation.operands[1], as: UTF8.self)
            let end = String(decoding: range.end, as: UTF8.self)
            let subject =
                end.isEmpty
                ? "key \(key)" : range.end == KeyRange.zero ? "range [\(key), <open ended>" : "range [\(key), \(end))"
            try invocation.printer.print(
                done: response, response.header, "Permission of \(subject) is revoked from role \(arguments[0])")
        }

        private static func range(_ flags: ParsedFlags, _ keys: [[UInt8]]) throws(CommandError) -> KeyRange {
            let isPrefix = flags.bool("prefix")
            let isOpen = flags.bool("from-key")
            guard !isPrefix || !isOpen else {
                throw CommandError(usage: "--from-key and --prefix flags are mutually exclusive")
            }
            // An empty key means the smallest key.
            if keys[0].isEmpty { return KeyRange(key: KeyRange.zero, end: isPrefix || isOpen ? KeyRange.zero : []) }
            if keys.count > 1 {
                guard !isPrefix, !isOpen else {
                    throw CommandError(
                        usage: "unexpected endkey argument with --\(isPrefix ? "prefix" : "from-key") flag")
                }
                return KeyRange(key: keys[0], end: keys[1])
            }
            return isPrefix ? .prefix(keys[0]) : isOpen ? .from(keys[0]) : KeyRange(key: keys[0])
        }
    }
}

extension V3.Printer {
    func print(role name: String, _ response: Etcdserverpb_AuthRoleGetResponse) throws(CommandError) {
        let permissions = response.perm
        try print(
            response,
            simple: { lines in
                lines.add("Role \(name)")
                // Each section excludes one permission type; READWRITE appears in both.
                for (title, excludedType) in [("KV Read:", Authpb_Permission.TypeEnum.write), ("KV Write:", .read)] {
                    lines.add(title)
                    for permission in permissions where permission.permType != excludedType {
                        lines.add(SafeText.printable(bytes: Self.line(permission)))
                    }
                }
            },
            fields: { lines in
                addFields(response.header, to: &lines)
                for permission in permissions {
                    // Two spaces, as in etcdctl.
                    lines.add("\"PermType\" :  \(permission.permType.name)")
                    lines.add("\"Key\" : \(GoFormat.quoted(Array(permission.key)))")
                    lines.add("\"RangeEnd\" : \(GoFormat.quoted(Array(permission.rangeEnd)))")
                }
            })
    }

    private static func line(_ permission: Authpb_Permission) -> [UInt8] {
        let key = Array(permission.key)
        let end = Array(permission.rangeEnd)
        guard !end.isEmpty else { return Array("\t".utf8) + key }
        var line = Array("\t[".utf8) + key + Array(", ".utf8)
        line += end == V3.KeyRange.zero ? Array("<open ended>".utf8) : end + Array(")".utf8)
        if V3.KeyRange.end(ofPrefix: key) == end { line += Array(" (prefix ".utf8) + key + Array(")".utf8) }
        return line
    }
}

extension Authpb_Permission.TypeEnum {
    fileprivate var name: String {
        switch self {
        case .read: "READ"
        case .write: "WRITE"
        case .readwrite: "READWRITE"
        case .UNRECOGNIZED(let number): String(number)
        }
    }
}
