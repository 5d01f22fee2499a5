import MVCC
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
    let threads: ReplicaThreads?
    let storeLimit: StoreLimit
}

/// A few of one connection loop's requests, which the replica runs in one piece.
struct CommandBatch: Sendable {
    /// Runs on the replica's loop. It can capture nothing that belongs to the connection loop.
    typealias Command = @Sendable (LinkEnd) -> Void

    let link: Int
    let commands: ArraySlice<Command>
}

/// The replica's replies to one connection loop in one tick, in order.
struct ReplyBatch: Sendable {
    /// Events have cases of their own, because a fan-out must not allocate for each watcher.
    enum Reply: Sendable {
        /// Runs on the connection loop. It can capture nothing that belongs to the replica's loop.
        case call(@Sendable (ReplicaProxy) -> Void)
        /// `event` is an index of `v2Events`.
        case v2Event(watch: UInt64, event: Int, isTwice: Bool)
        case v2Flush(watch: UInt64)
        /// `events` is a range of `v3Positions`.
        case v3Events(stream: UInt64, watch: Int64, events: Range<Int>, revision: Int64?)
        /// A piece of a large revision.
        case v3Hold(stream: UInt64, watch: Int64, events: Range<Int>)
        case v3Flush(stream: UInt64)
    }

    var replies: [Reply] = []
    /// Each event appears once, and is therefore encoded once on each loop.
    var v2Events: [Event] = []
    var v3Events: [MVCCEvent] = []
    /// Indexes of `v3Events`.
    var v3Positions: [Int] = []
    /// Released with the batch.
    var receipts: [LoopMailbox.Receipt] = []
}
