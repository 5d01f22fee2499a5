import Background
import MVCC
import ReplicaCore
import Storage
import Synchronization

/// Runs MVCC reads that exceed `ReadLimits`, such as a transaction with many ranges or a range sorted by
/// value.
///
/// Each read runs on a thread of a `BackgroundPool` and requests chunks of one revision, which the read pool serves between other reads.
final class V3ScanWorker: Sendable {
    struct Read: Sendable {
        let number: UInt64
        let operation: Operation
        /// The store's revisions when the apply thread handed the read over.
        let revisions: (current: Int64, compacted: Int64)
        let skippedRevisions: Range<Int64>
        let cancellation: CancellationToken
    }

    /// A request for one chunk. The reply is nil if the revision has been compacted.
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

    private let pool = BackgroundPool(name: "scan", maxThreads: 4, isLowPriority: true)
    private let mailbox: LoopMailbox
    private let request: @Sendable (V3Reads.Request) -> Void
    /// Held by the one thread that builds a response above `maxOrdinaryBytes`.
    private let largeResponse = Mutex(())

    /// The memory limit for a response that is built concurrently with others.
    static let maxOrdinaryBytes = ReadLimits().responseBytes

    /// - Parameter request: Queues a request for the apply thread.
    init(mailbox: LoopMailbox, request: @escaping @Sendable (V3Reads.Request) -> Void) {
        (self.mailbox, self.request) = (mailbox, request)
    }

    /// Returns false if the queue is full.
    func submit(_ read: Read) -> Bool {
        pool.submit(run: { self.serve(read, read.cancellation) }, interrupt: { read.cancellation.cancel() })
        return true
    }

    /// Must be called before the apply thread stops serving chunks.
    func stop() { pool.stop() }

    private func serve(_ read: Read, _ cancellation: CancellationToken) {
        let outcome = Result { () throws(Interruption) in try execute(read, cancellation) }
        switch outcome {
        case .success(let result):
            let message = LoopMessage.v3Read(number: read.number, result)
            mailbox.postWithBackpressure([message], bytes: message.resultBytes)
        case .failure(.cancelled): break
        // Restart the read at the current revision.
        case .failure(.compacted):
            request(.read(V3Reads.ClientRead(number: read.number, operation: read.operation, cancellation: cancellation)))
        case .failure(.tooLarge): mailbox.post([.v3Read(number: read.number, .unavailable(.overloaded))])
        }
    }

    private func execute(
        _ read: Read, _ cancellation: CancellationToken
    ) throws(Interruption) -> MVCCResult<OperationResult> {
        let reply = Inbox<PagedSnapshot<Interruption>.Page?>()
        cancellation.onCancel { reply.wake() }
        let snapshot = PagedSnapshot<Interruption>(at: read.revisions.current) {
            [request] (kind, revision) throws(Interruption) in
            if cancellation.isCancelled { throw .cancelled }
            request(.chunk(ChunkQuery(kind: kind, revision: revision, reply: reply)))
            guard let answer = reply.takeAll().first else { throw .cancelled }
            guard let chunk = answer else { throw .compacted }
            return chunk
        }
        let store = MVCCStore(
            table: snapshot, current: read.revisions.current, compacted: read.revisions.compacted, skipped: read.skippedRevisions)
        var result = try store.read(read.operation, maxBytes: Self.maxOrdinaryBytes)
        if result == nil {
            result = try largeResponse.withLock { _ throws(Interruption) in
                try store.read(read.operation, maxBytes: read.operation.maxResponseBytes)
            }
        }
        guard let result else { throw .tooLarge }
        return MVCCResult(result, revision: store.current)
    }
}
