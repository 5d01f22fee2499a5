import FoundationEssentials
import OperatorText

/// The `import` command of etcdctl 2.x: sets every key of an etcd 0.4 snapshot.
enum ImportCommand {
    /// Shorter TTLs are extended to this, so that imported keys do not expire at once.
    private static let minTTLSeconds: Int64 = 300
    private static let maxClients: Int64 = 1000

    @Sendable static func run(_ invocation: Invocation) async throws {
        let console = invocation.console
        let file = invocation.flags.string("snap")
        guard let bytes = FileManager.default.contents(atPath: file) else {
            // As in etcdctl, this error goes to stdout.
            console.line(file.isEmpty ? "no snapshot file provided (use --snap)" : "cannot read snapshot file \(file)")
            throw CommandError(text: "", status: CommandError.badArguments)
        }
        let snapshot: LegacySnapshot
        do {
            snapshot = try LegacySnapshot([UInt8](bytes))
        } catch {
            console.line("cannot recover the snapshot file: \(error)")
            throw CommandError(text: "", status: CommandError.badArguments)
        }
        let keys: [LegacySnapshot.Key]
        do {
            keys = try (["/"] + invocation.flags.list("hidden")).flatMap(snapshot.keys)
        } catch {
            throw CommandError(error)
        }
        let given = invocation.flags.int("c")
        let count = min(max(given == 0 ? 10 : given, 1), maxClients)
        let client = try await invocation.connect()
        console.line("starting to import snapshot \(file) with \(count) clients")
        let taken = SharedCounter()
        try await withThrowingTaskGroup(of: Void.self) { group in
            for _ in 0..<count {
                group.addTask {
                    var client = client
                    while let key = keys[...].dropFirst(taken.add(1) - 1).first {
                        do {
                            let request = ClusterRequest.put(ByteText.text(key.path.utf8), form: form(of: key, console))
                            _ = try KeyResponse(await client.response(to: request, before: invocation.deadline))
                        } catch {
                            throw CommandError(lines: "failed to copy key \(key.path): \(error)")
                        }
                    }
                }
            }
            try await group.waitForAll()
        }
        console.line("finished importing \(keys.count) keys")
    }

    private static func form(of key: LegacySnapshot.Key, _ console: Console) -> [String: [UInt8]] {
        var form = ["value": Array(key.value.utf8)]
        if let expiration = key.expiration {
            // Clamp the value, because the file may contain any year.
            let seconds = Int64(min(max(expiration.timeIntervalSinceNow.rounded(.up), 0), 1e15))
            if seconds < minTTLSeconds {
                console.errorLine("extending key \(key.path)'s ttl to \(minTTLSeconds) seconds")
            }
            form["ttl"] = Array(String(max(seconds, minTTLSeconds)).utf8)
        }
        return form
    }
}
