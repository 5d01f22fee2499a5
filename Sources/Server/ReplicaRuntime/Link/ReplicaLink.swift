import MVCC
import NIOConcurrencyHelpers
import NIOCore
import ReplicaCore
import V2Store

/// A connection loop's access to the replica. It is the only object that both sides hold; see
/// docs/architecture/threads.md.
package struct ReplicaLink: Sendable {
    let number: Int
    let loop: any EventLoop
    /// Shared by all links.
    let commands: LoopQueue<CommandBatch>
    let replies: LoopQueue<ReplyBatch>
    let view: PublishedView
    /// Each use of a token, on any loop, resets its idle timeout.
    let tokens: Guarded<SimpleTokenStore>
    let v2Cache: Guarded<ReadCache>
    /// The operations of the reads on all loops.
    let readCounts: NIOLockedValueBox<MVCCMetrics>
    let threads: ReplicaThreads?
    let survey: DirectorySurvey
}

/// A few of one connection loop's requests, which the replica runs in one piece.
struct CommandBatch: Sendable {
    /// Runs on the replica's loop. It can capture nothing that belongs to the connection loop.
    typealias Call = @Sendable (LinkEnd) -> Void

    /// Writes have cases of their own, because a closure and its completion would take seven allocations.
    enum Request: Sendable {
        case call(Call)
        case v2Write(number: UInt64, Command, client: [UInt8])
        case v3Write(number: UInt64, MVCCCommand, client: [UInt8])
    }

    let link: Int
    let commands: ArraySlice<Request>
}

/// The replies to one connection loop, in order: the replica's of one tick, or the pages that a thread has read.
struct ReplyBatch: Sendable {
    /// The frequent ones have cases of their own, so that they need no allocation.
    enum Reply: Sendable {
        /// Runs on the connection loop. It can capture nothing that belongs to the replica's loop.
        case call(@Sendable (ReplicaProxy) -> Void)
        /// An index of `writes`. Their results would make every reply five times as large.
        case write(Int)
        /// The result of a step of `V3Reads`.
        case page(number: UInt64, MVCCResult<ReadPage>)
        /// `event` is an index of `v2Events`.
        case v2Event(watch: UInt64, event: Int, isTwice: Bool)
        case v2Flush(watch: UInt64)
        /// `events` is a range of `v3Positions`.
        case v3Events(stream: UInt64, watch: Int64, events: Range<Int>, revision: Int64?)
        /// A piece of a large revision.
        case v3Hold(stream: UInt64, watch: Int64, events: Range<Int>)
        case v3Flush(stream: UInt64)
    }

    enum WriteResult: Sendable {
        case v2(number: UInt64, ProposalResult, RequestTiming?)
        case v3(number: UInt64, MVCCResult<MVCCOutcome>, RequestTiming?)
    }

    var replies: [Reply] = []
    var writes: [WriteResult] = []
    /// Each event appears once, and is therefore encoded once on each loop.
    var v2Events: [Event] = []
    var v3Events: [MVCCEvent] = []
    /// Indexes of `v3Events`.
    var v3Positions: [Int] = []
    /// Released with the batch.
    var receipts: [LoopMailbox.Receipt] = []
}
