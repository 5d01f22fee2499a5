/// The `watch` and `exec-watch` commands: a sequence of long polls, each starting after the index of the previous event.
enum WatchCommands {
    @Sendable static func watch(_ invocation: Invocation) async throws {
        let client = try await invocation.connect()
        let key = try invocation.key()
        let isRecursive = invocation.flags.bool("recursive")
        invocation.context.exitOnInterrupt()
        try await forEachEvent(of: key, invocation, client) { response in
            guard !response.node.isDirectory else { return true }
            if isRecursive { invocation.console.line("[\(response.action)] \(response.node.key)") }
            invocation.print(response)
            return invocation.flags.bool("forever")
        }
    }

    @Sendable static func execWatch(_ invocation: Invocation) async throws {
        let client = try await invocation.connect()
        var command = invocation.arguments[...]
        let key = command.popFirst()
        if command.first == "--" { command.removeFirst() }
        guard let key, let program = command.popFirst() else {
            throw CommandError(error: "key and command to exec required", status: CommandError.badArguments)
        }
        let arguments = Array(command)
        invocation.context.exitOnInterrupt()
        try await forEachEvent(of: key, invocation, client) { response in
            guard !response.node.isDirectory else {
                invocation.console.errorLine("Ignored dir \(response.node.key) change")
                return true
            }
            var environment = invocation.context.environment
            environment["ETCD_WATCH_ACTION"] = response.action
            environment["ETCD_WATCH_MODIFIED_INDEX"] = String(response.node.modifiedIndex)
            environment["ETCD_WATCH_KEY"] = response.node.key
            environment["ETCD_WATCH_VALUE"] = response.node.value
            if let reason = await ChildProcess.start([program] + arguments, environment: environment) {
                throw CommandError(text: reason, status: CommandError.badArguments)
            }
            return true
        }
    }

    /// Calls `body` for each change until it returns false.
    private static func forEachEvent(
        of key: String, _ invocation: Invocation, _ start: ClusterClient,
        _ body: (KeyResponse) async throws -> Bool
    ) async throws {
        var client = start
        let afterIndex = UInt64(bitPattern: invocation.flags.int("after-index"))
        var waitIndex = afterIndex == 0 ? 0 : afterIndex &+ 1
        var wantsMore = true
        while wantsMore {
            let request = ClusterRequest.wait(
                key, waitIndex: waitIndex, recursive: invocation.flags.bool("recursive"))
            guard let response = try await nextEvent(request, invocation, &client) else { continue }
            waitIndex = response.node.modifiedIndex &+ 1
            wantsMore = try await body(response)
        }
    }

    /// Returns nil if the server ends the long poll without an event, as it does on a timeout.
    private static func nextEvent(
        _ request: ClusterRequest, _ invocation: Invocation, _ client: inout ClusterClient
    ) async throws -> KeyResponse? {
        do {
            return try KeyResponse(await client.response(to: request, before: nil))
        } catch UnexpectedResponse.emptyBody {
            return nil
        } catch {
            throw CommandError(error)
        }
    }
}
