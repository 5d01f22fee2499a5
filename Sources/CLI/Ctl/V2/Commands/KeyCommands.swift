/// The v2 commands for single keys.
enum KeyCommands {
    @Sendable static func get(_ invocation: Invocation) async throws {
        let flags = invocation.flags
        let response = try await invocation.send(
            .get(invocation.key(), sorted: flags.bool("sort"), quorum: flags.bool("quorum")))
        guard !response.node.isDirectory else {
            throw CommandError(lines: "\(response.node.key): is a directory")
        }
        invocation.print(response)
    }

    @Sendable static func set(_ invocation: Invocation) async throws {
        let conditions = conditions(
            value: invocation.flags.string("swap-with-value"), index: invocation.flags.int("swap-with-index"))
        try await put(invocation, query: conditions, isOneShot: !conditions.isEmpty)
    }

    @Sendable static func update(_ invocation: Invocation) async throws {
        try await put(invocation, query: ["prevExist": "true"], isOneShot: false)
    }

    @Sendable static func mk(_ invocation: Invocation) async throws {
        guard invocation.flags.bool("in-order") else {
            return try await put(invocation, query: ["prevExist": "false"], isOneShot: true)
        }
        let response = try await invocation.send(
            .post(invocation.key(), form: invocation.form(value: invocation.value())))
        invocation.print(response)
    }

    @Sendable static func rm(_ invocation: Invocation) async throws {
        let flags = invocation.flags
        var query = conditions(value: flags.string("with-value"), index: flags.int("with-index"))
        if flags.bool("dir") { query["dir"] = "true" }
        if flags.bool("recursive") { query["recursive"] = "true" }
        try await invocation.remove(query: query)
    }

    private static func put(_ invocation: Invocation, query: [String: String], isOneShot: Bool) async throws {
        let response = try await invocation.send(
            .put(invocation.key(), form: invocation.form(value: invocation.value()), query: query, isOneShot: isOneShot)
        )
        invocation.print(response)
    }

    /// An empty value or index 0 means no condition. A negative index wraps to unsigned, as in Go.
    private static func conditions(value: String, index: Int64) -> [String: String] {
        var query: [String: String] = [:]
        if !value.isEmpty { query["prevValue"] = value }
        if index != 0 { query["prevIndex"] = String(UInt64(bitPattern: index)) }
        return query
    }
}
