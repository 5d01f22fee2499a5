import DequeModule
import Synchronization

/// Receives a watch while the recorder waits for its disk, and asks for the cluster's revision once a second.
///
/// etcd sends a watcher that has fallen behind only 1,000 revisions every 100 ms, so the stream must not stall at each
/// commit.
final class WatchFeed: Sendable {
    private struct State {
        var messages = Deque<[UInt8]>()
        var bytes = 0
        var failure: (any Error)?
    }

    private static let maxBytes = 16 << 20
    private static let overheadBytes = 64
    private let state = Mutex(State())

    /// Returns the tasks, which the caller cancels.
    func start(_ source: EtcdSource, from revision: Int64, inFragments: Bool, status: RecorderStatus) -> [Task<
        Void, Never
    >] {
        let watch = spawn {
            // This renews an expired token, for which etcd would cancel the watch.
            _ = try await source.readHead()
            try await source.watch(from: revision, inFragments: inFragments) { try await self.add($0) }
            throw RecorderError.interrupted("the server has ended the watch")
        }
        let probe = spawn {
            var last = revision - 1
            while true {
                let head = try await source.readHead()
                guard head.revision >= last else { throw RecorderError.interrupted("the cluster's revision went back") }
                last = head.revision
                status.noteSource(revision: last)
                try await Task.sleep(for: .seconds(1))
            }
        }
        return [watch, probe]
    }

    /// The next encoded response, if one has arrived. After the last one, it throws the reason for the end.
    func next() throws -> [UInt8]? {
        try state.withLock { state in
            guard let message = state.messages.popFirst() else {
                if let failure = state.failure { throw failure }
                return nil
            }
            state.bytes -= message.count + Self.overheadBytes
            return message
        }
    }

    private func add(_ message: [UInt8]) async throws {
        while state.withLock({ $0.bytes >= Self.maxBytes }) { try await Task.sleep(for: .milliseconds(5)) }
        try state.withLock { state in
            if let failure = state.failure { throw failure }
            state.messages.append(message)
            state.bytes += message.count + Self.overheadBytes
        }
    }

    private func spawn(_ body: @escaping @Sendable () async throws -> Void) -> Task<Void, Never> {
        Task.detached {
            do { try await body() } catch { self.state.withLock { $0.failure = $0.failure ?? error } }
        }
    }
}
