import EtcdProto
import FoundationEssentials
import SwiftProtobuf

extension V3 {
    /// A watch that survives reconnections by resuming after the last revision received.
    struct Watch: Sendable {
        private static let retryDelay = Duration.milliseconds(100)

        private(set) var client: Client
        let range: KeyRange
        var includesPrevious = false
        var reportsProgress = false
        /// The next revision to receive; 0 starts after the current revision.
        var revision: Int64 = 0

        /// Passes events, progress notifications and the cancellation to `consume`, until it returns false or the server cancels
        /// the watch.
        ///
        /// - Parameter requestsProgress: Requests one progress notification, which follows all earlier events.
        mutating func run(requestsProgress: Bool = false, _ consume: (Etcdserverpb_WatchResponse) async throws -> Bool)
            async throws
        {
            var (isFinished, wantsProgress) = (false, requestsProgress)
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
                do {
                    try await client.stream(.watch, requests) { message in
                        if message.canceled {
                            isFinished = true
                            _ = try await consume(message)
                            return false
                        }
                        guard !message.created else {
                            if revision == 0 { revision = Self.revision(after: message.header.revision) }
                            return true
                        }
                        isFinished = try await !consume(message)
                        // Advance only after `consume` returns, so that unconsumed events are delivered again.
                        if let last = message.events.last, last.hasKv {
                            revision = max(revision, Self.revision(after: last.kv.modRevision))
                        } else {
                            wantsProgress = false
                        }
                        return !isFinished
                    }
                } catch CallError.connectionLost, CallError.deadlineExceeded, CallError.rejected(CallError.unavailable, _) {
                    // Retry on the next endpoint, or on the same one once it is back.
                    client.rotateEndpoints()
                }
                if !isFinished { try await Task.sleep(for: Self.retryDelay) }
            }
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
