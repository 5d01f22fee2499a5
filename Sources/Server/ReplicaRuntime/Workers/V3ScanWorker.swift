import MVCC
import Storage
import Synchronization

/// Runs MVCC reads that scan too many keys for the apply thread, such as a transaction with many ranges or a range sorted by
/// value.
///
/// Each read runs on its own thread and requests chunks of one revision from the apply thread, which serves other work in
/// between.
final class V3ScanWorker: Sendable {
    struct Read: Sendable {
        let number: UInt64
        let operation: Operation
        /// The store's revisions when the apply thread handed the read over.
        let revisions: (current: Int64, compacted: Int64)
    }

    /// A request for one chunk. The apply thread replies with nil if the revision has been compacted.
    struct ChunkQuery: Sendable {
        let kind: PagedSnapshot<Interruption>.Query
        let revision: Int64
        let reply: Inbox<PagedSnapshot<Interruption>.Page?>
    }

    enum Interruption: Error {
        /// The client is no longer waiting.
        case cancelled
        case compacted
        /// The response needs more memory than the operation may have.
        case tooLarge
    }

    private struct State {
        var running = 0
        var waiting: [Read] = []
        /// The tokens of queued and running reads, by number.
        var cancellations: [UInt64: CancellationToken] = [:]
        /// The apply thread is stopping and serves no more chunks.
        var isStopping = false
    }

    private let state = Mutex(State())
    private let mailbox: LoopMailbox
    /// Held by the one thread that builds a response above `maxOrdinaryBytes`.
    private let largeResponse = Mutex(())

    private static let maxRunning = 4
    private static let maxQueued = 64
    /// The memory limit for a response that the apply thread builds itself, or that is built concurrently with other long reads.
    static let maxOrdinaryBytes = 16 << 20
    private static let pollMilliseconds = 100

    init(mailbox: LoopMailbox) { self.mailbox = mailbox }

    /// Returns false if the queue is full.
    func submit(_ read: Read, to applyWorker: ApplyWorker) -> Bool {
        let startsThread: Bool? = state.withLock { state in
            guard !state.isStopping, state.waiting.count < Self.maxQueued else { return nil }
            state.waiting.append(read)
            state.cancellations[read.number] = CancellationToken()
            guard state.running < Self.maxRunning else { return false }
            state.running += 1
            return true
        }
        if startsThread == true { WorkerThread(name: "long read") { [self] in runReads(for: applyWorker) }.detach() }
        return startsThread != nil
    }

    /// Cancels a read whose client has disconnected.
    func cancel(_ number: UInt64) { state.withLock { $0.cancellations[number]?.cancel() } }

    func stop() {
        state.withLock { state in
            state.isStopping = true
            for cancellation in state.cancellations.values { cancellation.cancel() }
        }
    }

    private func runReads(for applyWorker: ApplyWorker) {
        WorkerThread.lowerPriority()
        while let (read, cancellation) = next() {
            let outcome = Result { () throws(Interruption) in try execute(read, cancellation, applyWorker) }
            state.withLock { $0.cancellations[read.number] = nil }
            switch outcome {
            case .success(let result): mailbox.postWithBackpressure([.v3Read(number: read.number, result)], bytes: result.bytes)
            case .failure(.cancelled): break
            // Restart the read at the current revision.
            case .failure(.compacted): applyWorker.submit(.readMVCC(read.number, read.operation))
            case .failure(.tooLarge): mailbox.post([.v3Read(number: read.number, .unavailable(.overloaded))])
            }
        }
    }

    private func next() -> (Read, CancellationToken)? {
        state.withLock { state in
            guard !state.waiting.isEmpty else {
                state.running -= 1
                return nil
            }
            let read = state.waiting.removeFirst()
            return (read, state.cancellations[read.number] ?? CancellationToken())
        }
    }

    private func execute(
        _ read: Read, _ cancellation: CancellationToken, _ applyWorker: ApplyWorker
    ) throws(Interruption) -> MVCCResult<OperationResult> {
        let reply = Inbox<PagedSnapshot<Interruption>.Page?>()
        let snapshot = PagedSnapshot<Interruption>(at: read.revisions.current) {
            (kind, revision) throws(Interruption) in
            if cancellation.isCancelled { throw .cancelled }
            applyWorker.submit(.chunk(ChunkQuery(kind: kind, revision: revision, reply: reply)))
            while true {
                if let chunk = reply.takeAll(timeoutMilliseconds: Self.pollMilliseconds).first {
                    guard let chunk else { throw .compacted }
                    return chunk
                }
                if cancellation.isCancelled { throw .cancelled }
            }
        }
        let store = MVCCStore(table: snapshot, current: read.revisions.current, compacted: read.revisions.compacted)
        var result = try store.read(read.operation, maxBytes: Self.maxOrdinaryBytes)
        if result == nil {
            result = try largeResponse.withLock { _ throws(Interruption) in
                try store.read(read.operation, maxBytes: read.operation.maxResponseBytes)
            }
        }
        guard let result else { throw .tooLarge }
        return switch result {
        case .success(let found): .done(found, revision: store.current)
        case .failure(let error): .refused(error, revision: store.current)
        }
    }
}
