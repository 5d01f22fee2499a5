import Revisions
import Storage
import Synchronization

/// Reads of the store with revisions that go through more keys than others should wait for, such as a transaction of many ranges, or a range that is
/// sorted by its values.
///
/// Each has a thread of its own, which asks the apply thread for one piece after the other, all of one revision; between two pieces that one serves
/// everybody else.
final class LongRevisionReads: Sendable {
    struct Read: Sendable {
        let number: UInt64
        let operation: Operation
        /// When the apply thread gave it up: the store was here.
        let revisions: (current: Int64, compacted: Int64)
    }

    /// For the apply thread, which answers with nil when the revision has been compacted.
    struct Question: Sendable {
        let what: RevisionPieces<Interruption>.Question
        let revision: Int64
        let reply: Inbox<RevisionPieces<Interruption>.Piece?>
    }

    enum Interruption: Error {
        /// Nobody waits for it any more.
        case unwanted
        case compacted
        /// The response needs more memory than the operation may have.
        case tooLong
    }

    private struct State {
        var running = 0
        var waiting: [Read] = []
        /// Those that are not over.
        var wanted: [UInt64: Abandonment] = [:]
        /// The apply thread ends, and answers nothing more.
        var isStopping = false
    }

    private let state = Mutex(State())
    private let port: LoopPort
    /// Held by the one thread that builds a response above `maxOrdinaryBytes`.
    private let largeResponse = Mutex(())

    private static let runningMax = 4
    private static let waitingMax = 64
    /// The most memory of a response that the apply thread builds itself, or that is built beside other long reads.
    static let maxOrdinaryBytes = 16 << 20
    private static let patienceMilliseconds = 100

    init(port: LoopPort) { self.port = port }

    /// False when too many wait.
    func submit(_ read: Read, to applier: Applier) -> Bool {
        let begins: Bool? = state.withLock { state in
            guard !state.isStopping, state.waiting.count < Self.waitingMax else { return nil }
            state.waiting.append(read)
            state.wanted[read.number] = Abandonment()
            guard state.running < Self.runningMax else { return false }
            state.running += 1
            return true
        }
        if begins == true { WorkerThread(name: "long read") { [self] in work(for: applier) }.detach() }
        return begins != nil
    }

    /// Its client has left.
    func abandon(_ number: UInt64) { state.withLock { $0.wanted[number]?.abandon() } }

    func stop() {
        state.withLock { state in
            state.isStopping = true
            for one in state.wanted.values { one.abandon() }
        }
    }

    private func work(for applier: Applier) {
        WorkerThread.stepBack()
        while let (read, abandonment) = next() {
            let outcome = Result { () throws(Interruption) in try answer(read, abandonment, applier) }
            state.withLock { $0.wanted[read.number] = nil }
            switch outcome {
            case .success(let result): port.postInTurn([.revisionRead(number: read.number, result)], bytes: result.bytes)
            case .failure(.unwanted): break
            // All of it once more, as the store is now.
            case .failure(.compacted): applier.submit(.readRevisions(read.number, read.operation))
            case .failure(.tooLong): port.post([.revisionRead(number: read.number, .unavailable(.overloaded))])
            }
        }
    }

    private func next() -> (Read, Abandonment)? {
        state.withLock { state in
            guard !state.waiting.isEmpty else {
                state.running -= 1
                return nil
            }
            let read = state.waiting.removeFirst()
            return (read, state.wanted[read.number] ?? Abandonment())
        }
    }

    private func answer(
        _ read: Read, _ abandonment: Abandonment, _ applier: Applier
    ) throws(Interruption) -> RevisionResult<OperationResult> {
        let reply = Inbox<RevisionPieces<Interruption>.Piece?>()
        let pieces = RevisionPieces<Interruption>(at: read.revisions.current) {
            (question, revision) throws(Interruption) in
            if abandonment.isAbandoned { throw .unwanted }
            applier.submit(.piece(Question(what: question, revision: revision, reply: reply)))
            while true {
                if let piece = reply.takeAll(timeoutMilliseconds: Self.patienceMilliseconds).first {
                    guard let piece else { throw .compacted }
                    return piece
                }
                if abandonment.isAbandoned { throw .unwanted }
            }
        }
        let store = RevisionStore(table: pieces, current: read.revisions.current, compacted: read.revisions.compacted)
        var result = try store.read(read.operation, maxBytes: Self.maxOrdinaryBytes)
        if result == nil {
            result = try largeResponse.withLock { _ throws(Interruption) in
                try store.read(read.operation, maxBytes: read.operation.maxResponseBytes)
            }
        }
        guard let result else { throw .tooLong }
        return switch result {
        case .success(let found): .done(found, revision: store.current)
        case .failure(let refusal): .refused(refusal, revision: store.current)
        }
    }
}
