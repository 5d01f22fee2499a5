/// Argument handling, requests and printing shared by the v2 key commands.
extension Invocation {
    /// - Throws: `CommandError` ("key required").
    func key() throws(CommandError) -> String {
        guard let key = arguments.first else {
            throw CommandError(error: "key required", status: CommandError.badArguments)
        }
        return key
    }

    /// Returns the second argument, or else all of stdin, including a trailing newline.
    ///
    /// - Throws: `CommandError` ("value required").
    func value() throws(CommandError) -> [UInt8] {
        if let argument = arguments.dropFirst().first { return Array(argument.utf8) }
        let input = console.readInput()
        guard !input.isEmpty else {
            throw CommandError(error: "value required", status: CommandError.badArguments)
        }
        return input
    }

    /// Builds the form body, including `--ttl` if it is positive.
    func form(value: [UInt8]? = nil) -> [String: [UInt8]] {
        var form: [String: [UInt8]] = [:]
        if let value { form["value"] = value }
        let ttl = flags.int("ttl")
        if ttl > 0 { form["ttl"] = Array(String(ttl).utf8) }
        return form
    }

    /// As in etcdctl, it connects before the arguments of the request are validated.
    ///
    /// - Throws: `CommandError`, with exit status 4 if the request fails.
    func send(_ makeRequest: @autoclosure () throws -> ClusterRequest) async throws -> KeyResponse {
        var client = try await connect()
        let request = try makeRequest()
        do {
            return try KeyResponse(await client.response(to: request, before: deadline))
        } catch {
            throw CommandError(error)
        }
    }

    /// Prints the response. An unknown format is only a warning, because the operation has already succeeded.
    func print(_ response: KeyResponse) {
        if let text = ResponseFormat.text(of: response, format: options.output) {
            console.out(text)
        } else {
            console.errorLine("Unsupported output format: \(options.output)")
        }
    }

    /// Deletes the key. The simple format prints nothing for a directory.
    func remove(query: [String: String]) async throws {
        let response = try await send(.delete(key(), query: query))
        if !response.node.isDirectory || options.output != "simple" { print(response) }
    }
}
