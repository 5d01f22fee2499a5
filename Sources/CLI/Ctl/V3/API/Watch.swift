import EtcdProto
import FoundationEssentials
import SwiftProtobuf

extension V3 {
    /// A watch that survives reconnections by resuming after the last revision received.
    struct Watch: Sendable {
        private static let retryDelay = Duration.milliseconds(100)
        /// The watch ID of a response that concerns the whole stream.
        private static let streamID: Int64 = -1

        let client: Client
        let range: KeyRange
        var includesPrevious = false
        var reportsProgress = false
        /// The next revision to receive; 0 starts after the current revision.
        var revision: Int64 = 0

        /// Passes events, progress notifications and the cancellation to `consume`, until it returns false or the
        /// server cancels the watch.
        ///
        /// - Parameter requestsProgress: Requests one progress notification, which follows all earlier events.
        mutating func run(requestsProgress: Bool = false, _ consume: (Etcdserverpb_WatchResponse) async throws -> Bool)
            async throws
        {
            var isFinished = false
            var wantsProgress = requestsProgress
            var mayLogIn = true
            while !isFinished {
                let creation = Etcdserverpb_WatchCreateRequest.with {
                    $0.key = Data(range.key)
                    $0.rangeEnd = Data(range.end)
                    $0.startRevision = revision
                    $0.prevKv = includesPrevious
                    $0.progressNotify = reportsProgress
                }
                var requests: [Etcdserverpb_WatchRequest] = [.with { $0.createRequest = creation }]
                if wantsProgress { requests.append(.with { $0.progressRequest = .init() }) }
                let token = client.token
                var cancellation: Etcdserverpb_WatchResponse?
                // The consumer may call another cluster, whose failure is no reason to deliver the events again.
                var isConsuming = false
                do {
                    try await client.stream(.watch, requests) { message in
                        guard !message.canceled else {
                            cancellation = message
                            return false
                        }
                        guard !message.created else {
                            if revision == 0 { revision = Self.revision(after: message.header.revision) }
                            mayLogIn = true
                            return true
                        }
                        isConsuming = true
                        isFinished = try await !consume(message)
                        isConsuming = false
                        // Advance only after `consume` returns, so that unconsumed events are delivered again.
                        if let last = message.events.last, last.hasKv {
                            revision = max(revision, Self.revision(after: last.kv.modRevision))
                        } else if message.watchID == Self.streamID {
                            // etcd 3.4 answers a progress request before the events that it still owes.
                            wantsProgress = false
                        } else {
                            revision = max(revision, Self.revision(after: message.header.revision))
                        }
                        return !isFinished
                    }
                    if mayLogIn, Self.mayBlameToken(cancellation), try await client.renewToken(replacing: token) {
                        mayLogIn = false
                        continue
                    }
                } catch let failure as CallError where failure.isTransient && !isConsuming {
                    // The client turns to another member, or to the same one once it is back.
                    cancellation = nil
                    mayLogIn = true
                }
                if let cancellation {
                    _ = try await consume(cancellation)
                    return
                }
                if !isFinished { try await Task.sleep(for: Self.retryDelay) }
            }
        }

        /// A server rejects the token of a watch by cancelling it. etcd 3.4 then gives "permission denied" as the
        /// reason.
        private static func mayBlameToken(_ cancellation: Etcdserverpb_WatchResponse?) -> Bool {
            guard let reason = cancellation?.cancelReason else { return false }
            return CallError.blamesToken(reason) || reason.hasSuffix("permission denied")
        }

        /// Returns the next revision, clamped because the number comes from the server.
        static func revision(after revision: Int64) -> Int64 { min(revision, .max - 1) + 1 }

        /// Returns the reason why the server cancelled the watch.
        static func reason(ofCancellation message: Etcdserverpb_WatchResponse) -> String {
            if message.compactRevision != 0 { return "etcdserver: mvcc: required revision has been compacted" }
            return message.cancelReason.isEmpty
                ? "etcdserver: mvcc: required revision is a future revision" : message.cancelReason
        }
    }
}
