import Synchronization

/// The `make-mirror` command: copies keys to another cluster, then replicates every change until an error occurs.
extension V3 {
    enum MirrorCommand {
        private static let pageSize: Int64 = 1000
        private static let reportInterval = Duration.seconds(30)

        @Sendable static func run(_ invocation: Invocation) async throws {
            let flags = invocation.flags
            func text(_ name: String) -> String? { flags.string(name).isEmpty ? nil : flags.string(name) }
            guard invocation.arguments.count == 1 else { throw usageError("make-mirror takes one destination argument") }
            guard !flags.bool("no-dest-prefix") || text("dest-prefix") == nil else {
                throw usageError("`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one")
            }
            let (tls, scheme) = try Options.tlsConfiguration(
                certificate: text("dest-cert"), key: text("dest-key"), caFile: text("dest-cacert"),
                requiresTLS: !flags.bool("dest-insecure-transport"))
            let destination = invocation.gateway([try Invocation.endpoint(invocation.arguments[0], scheme: scheme)], tls: tls)
            let prefix = Array(flags.string("prefix").utf8)
            let mirror = MirrorSync(
                source: try await invocation.connect(), destination: destination, prefix: prefix,
                newPrefix: flags.bool("no-dest-prefix") ? [] : text("dest-prefix").map { Array($0.utf8) } ?? prefix)
            let console = invocation.console
            try await V3.race(
                { try await mirror.run() },
                {
                    while true {
                        try await Task.sleep(for: reportInterval)
                        console.line(String(mirror.count.load(ordering: .relaxed)))
                    }
                })
        }

        private final class MirrorSync: Sendable {
            let source: Gateway
            let destination: Gateway
            let prefix: [UInt8]
            let newPrefix: [UInt8]
            let count = Atomic<Int>(0)

            init(source: Gateway, destination: Gateway, prefix: [UInt8], newPrefix: [UInt8]) {
                self.source = source
                self.destination = destination
                self.prefix = prefix
                self.newPrefix = newPrefix
            }

            func run() async throws {
                let revision = try await copy()
                var watch = Watch(gateway: source, range: .prefix(prefix), revision: Watch.revision(after: revision))
                try await watch.run { message in
                    guard !message.bool("canceled") else { throw CommandError(v3: Watch.reason(ofCancellation: message)) }
                    try await apply(message.messages("events"))
                    return true
                }
            }

            /// Copies all keys as of a single revision, and returns that revision.
            private func copy() async throws -> Int64 {
                let revision = try await source.call(.range, ["key": .bytes("foo")]).revision
                var range = KeyRange.prefix(prefix)
                while true {
                    var request = range.fields
                    request["revision"] = .int(revision)
                    request["limit"] = .int(pageSize)
                    let page = try await source.call(.range, request)
                    for pair in page.messages("kvs") {
                        _ = try await destination.call(
                            .put, ["key": .bytes(destinationKey(pair.bytes("key"))), "value": .bytes(pair.bytes("value"))])
                        count.add(1, ordering: .relaxed)
                    }
                    guard page.bool("more"), let last = page.messages("kvs").last else { return revision }
                    range.key = last.bytes("key") + [0]
                }
            }

            /// Applies the events of each source revision as one transaction in the destination.
            private func apply(_ events: [Message]) async throws {
                var rest = events[...]
                while let revision = rest.first?.message("kv")?.int("mod_revision") {
                    let batch = rest.prefix { $0.message("kv")?.int("mod_revision") == revision }
                    rest = rest[batch.endIndex...]
                    let operations = batch.map { event -> Value in
                        let pair = event.message("kv") ?? [:]
                        let key = Value.bytes(destinationKey(pair.bytes("key")))
                        return event.int("type") == 0
                            ? .message(["request_put": .message(["key": key, "value": .bytes(pair.bytes("value"))])])
                            : .message(["request_delete_range": .message(["key": key])])
                    }
                    _ = try await destination.call(.transaction, ["success": .list(operations)])
                    count.add(batch.count, ordering: .relaxed)
                }
            }

            private func destinationKey(_ key: [UInt8]) -> [UInt8] { newPrefix + key.dropFirst(prefix.count) }
        }

        private static func usageError(_ text: String) -> CommandError { CommandError(v3: text, status: CommandError.badUsage) }
    }
}
