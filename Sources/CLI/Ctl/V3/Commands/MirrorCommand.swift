import EtcdProto
import FoundationEssentials
import OperatorText
import SwiftProtobuf
import TLS

/// The `make-mirror` command: copies keys to another cluster, then replicates every change until an error occurs.
///
/// It waits for a cluster that is unreachable, but ends at a write whose outcome is unknown.
extension V3 {
    enum MirrorCommand {
        private static let pageSize: Int64 = 1000
        private static let reportInterval = Duration.seconds(30)

        @Sendable static func run(_ invocation: Invocation) async throws {
            let flags = invocation.flags
            let text = flags.optionalString
            try invocation.requireArguments(1, "make-mirror takes one destination argument")
            guard !flags.bool("no-dest-prefix") || text("dest-prefix") == nil else {
                throw CommandError(
                    usage: "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one")
            }
            var files = TLSSettings()
            files.certificateFile = text("dest-cert")
            files.keyFile = text("dest-key")
            files.trustedCAFile = text("dest-cacert")
            let tls = Encryption(settings: files, isRequired: !flags.bool("dest-insecure-transport"))
            let destination = try await invocation.client(invocation.arguments, tls: tls)
                .authenticated(as: invocation.credentials(user: text("dest-user"), password: text("dest-password")))
            let prefix = ByteText.bytes(flags.string("prefix"))
            let mirror = MirrorSync(
                source: try await invocation.connect(), destination: destination, prefix: prefix,
                newPrefix: flags.bool("no-dest-prefix") ? [] : text("dest-prefix").map(ByteText.bytes) ?? prefix,
                maxOperations: Int(clamping: max(flags.int("max-txn-ops"), 1)))
            let console = invocation.console
            try await V3.race(
                { try await mirror.run(from: flags.int("rev")) },
                {
                    while true {
                        try await Task.sleep(for: reportInterval)
                        console.line(String(mirror.count.value))
                    }
                })
        }

        private struct MirrorSync: Sendable {
            let source: Client
            let destination: Client
            let prefix: [UInt8]
            let newPrefix: [UInt8]
            let maxOperations: Int
            let count = SharedCounter()

            /// - Parameter start: The first revision to replicate; up to 1 copies the current keys instead.
            func run(from start: Int64) async throws {
                let revision = start > 1 ? start - 1 : try await copy()
                var watch = Watch(client: source, range: .prefix(prefix), revision: Watch.revision(after: revision))
                try await watch.run { message in
                    guard !message.canceled else { throw CommandError(v3: Watch.reason(ofCancellation: message)) }
                    try await apply(message.events)
                    return true
                }
            }

            /// Copies all keys as of a single revision, and returns that revision.
            private func copy() async throws -> Int64 {
                let revision = try await source.call(.range, .with { $0.key = Data("foo".utf8) }).header.revision
                var range = KeyRange.prefix(prefix)
                while true {
                    var request = range.rangeRequest
                    request.revision = revision
                    request.limit = pageSize
                    let page = try await source.call(.range, request, timeout: Client.noTimeout)
                    for pair in page.kvs {
                        _ = try await destination.call(.put, putRequest(pair), timeout: Client.noTimeout)
                        count.add(1)
                    }
                    guard page.more, let last = page.kvs.last else { return revision }
                    range.key = Array(last.key) + [0]
                }
            }

            /// Applies the events of each source revision as one transaction in the destination, or several if it has
            /// too many.
            private func apply(_ events: [Mvccpb_Event]) async throws {
                var rest = events[...]
                while let revision = rest.first?.kv.modRevision {
                    let batch = rest.prefix { $0.kv.modRevision == revision }.prefix(maxOperations)
                    rest = rest[batch.endIndex...]
                    _ = try await destination.call(
                        .transaction, .with { $0.success = batch.map(operation) }, timeout: Client.noTimeout)
                    count.add(batch.count)
                }
            }

            private func operation(_ event: Mvccpb_Event) -> Etcdserverpb_RequestOp {
                event.type == .put
                    ? .with { $0.requestPut = putRequest(event.kv) }
                    : .with { $0.requestDeleteRange.key = destinationKey(event.kv.key) }
            }

            private func putRequest(_ pair: Mvccpb_KeyValue) -> Etcdserverpb_PutRequest {
                .with {
                    $0.key = destinationKey(pair.key)
                    $0.value = pair.value
                }
            }

            private func destinationKey(_ key: Data) -> Data { Data(newPrefix) + key.dropFirst(prefix.count) }
        }
    }
}
