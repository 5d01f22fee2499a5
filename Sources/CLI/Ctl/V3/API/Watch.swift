extension V3 {
    /// A watch that survives reconnections by resuming after the last revision received.
    struct Watch: Sendable {
        private static let retryDelay = Duration.milliseconds(100)

        private(set) var gateway: Gateway
        let range: KeyRange
        var includesPrevious = false
        /// The next revision to receive; 0 starts after the current revision.
        var revision: Int64 = 0

        /// Passes events, progress notifications and the cancellation to `consume`, until it returns false or the server cancels
        /// the watch.
        ///
        /// - Parameter requestsProgress: Requests one progress notification, which follows all earlier events.
        mutating func run(requestsProgress: Bool = false, _ consume: (Message) async throws -> Bool) async throws {
            var (isFinished, wantsProgress) = (false, requestsProgress)
            while !isFinished {
                var creation = range.fields
                creation["start_revision"] = .int(revision)
                creation["prev_kv"] = .bool(includesPrevious)
                var requests: [Message] = [["create_request": .message(creation)]]
                if wantsProgress { requests.append(["progress_request": .message([:])]) }
                do {
                    try await gateway.stream(.watch, requests) { message in
                        if message.bool("canceled") {
                            isFinished = true
                            _ = try await consume(message)
                            return false
                        }
                        guard !message.bool("created") else {
                            if revision == 0 { revision = Self.revision(after: message.revision) }
                            return true
                        }
                        isFinished = try await !consume(message)
                        // Advance only after `consume` returns, so that unconsumed events are delivered again.
                        if let last = message.messages("events").last?.message("kv") {
                            revision = max(revision, Self.revision(after: last.int("mod_revision")))
                        } else {
                            wantsProgress = false
                        }
                        return !isFinished
                    }
                } catch CallError.connectionLost, CallError.deadlineExceeded, CallError.rejected(CallError.unavailable, _) {
                    // Retry on the next endpoint, or on the same one once it is back.
                    gateway.rotateEndpoints()
                }
                if !isFinished { try await Task.sleep(for: Self.retryDelay) }
            }
        }

        /// Returns the next revision, clamped because the number comes from the server.
        static func revision(after revision: Int64) -> Int64 { min(revision, .max - 1) + 1 }

        /// Returns the reason why the server cancelled the watch.
        static func reason(ofCancellation message: Message) -> String {
            if message.int("compact_revision") != 0 { return "etcdserver: mvcc: required revision has been compacted" }
            return message.text("cancel_reason").isEmpty
                ? "etcdserver: mvcc: required revision is a future revision" : message.text("cancel_reason")
        }
    }
}
