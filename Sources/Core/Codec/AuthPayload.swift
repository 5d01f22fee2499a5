import Auth

/// The payload layout that v2 and v3 auth entries share. The path is `/users/` or `/roles/` followed by the name, or
/// empty. The value consists of `keyword text` lines (`TextLines`), so that it is readable in a SQLite shell.
struct AuthPayload<Operation: RawRepresentable<UInt8>> {
    let operation: Operation
    let lines: ParsedLines
    /// The name in the path, which may be empty; nil if the path is not that of a user, or of a role.
    let user: AuthName?
    let role: AuthName?

    /// Returns nil if the payload has another kind or version, or an unknown operation or keyword.
    init?(_ payload: EntryPayload, kind: EntryKind, version: UInt8, keywords: Set<String>) {
        guard payload.kind == kind.rawValue, payload.version == version, payload.options.isEmpty,
            let operation = Operation(rawValue: payload.operation),
            let lines = ParsedLines(payload.value, words: keywords)
        else { return nil }
        self.operation = operation
        self.lines = lines
        user = AuthPath.name(in: payload.path, after: AuthPath.users)
        role = AuthPath.name(in: payload.path, after: AuthPath.roles)
    }
}

/// The prefixes of the paths of auth entries.
enum AuthPath {
    static let users = AuthName("/users/".utf8)
    static let roles = AuthName("/roles/".utf8)

    fileprivate static func name(in path: [UInt8], after prefix: [UInt8]) -> AuthName? {
        path.starts(with: prefix) ? Array(path.dropFirst(prefix.count)) : nil
    }
}
