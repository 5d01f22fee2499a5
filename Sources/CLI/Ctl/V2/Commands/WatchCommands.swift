import OperatorText

/// The `watch` and `exec-watch` commands: a sequence of long polls, each starting after the index of the previous
/// event.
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
        guard let key, !command.isEmpty else { throw CommandError(error: "key and command to exec required") }
        invocation.context.exitOnInterrupt()
        try await forEachEvent(of: key, invocation, client) { response in
            guard !response.node.isDirectory else {
                invocation.console.errorLine("Ignored dir \(response.node.key) change")
                return true
            }
            var environment = invocation.context.environment
            environment["ETCD_WATCH_ACTION"] = response.action
            environment["ETCD_WATCH_MODIFIED_INDEX"] = String(response.node.modifiedIndex)
            environment["ETCD_WATCH_KEY"] = ByteText.text(response.node.key.utf8)
            environment["ETCD_WATCH_VALUE"] = ByteText.text(response.node.value.utf8)
            if let reason = await ChildProcess.run(Array(command), environment: environment, awaitsExit: false)?.text {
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
            let response: KeyResponse
            do {
                response = try KeyResponse(await client.response(to: request, before: nil))
            } catch UnexpectedResponse.emptyBody {
                // The server has ended the long poll without an event, as it does on a timeout.
                continue
            } catch {
                throw CommandError(error)
            }
            waitIndex = response.node.modifiedIndex &+ 1
            wantsMore = try await body(response)
        }
    }
}
