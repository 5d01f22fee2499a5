import Background
import Codec

/// A queue with one consumer thread, which takes all queued items at once. Batches therefore grow with the consumer's
/// latency, without a timer or tuning.
///
/// The queue is unbounded, because the event loop must not block. The producers bound each instance:
///
///     log      proposals: `ProposalTracker`, `ApplyTracker.bytesUnwritten`; replicated entries: the leader's in-flight limit
///     apply    entries: `ApplyWorker.isBacklogged`, checked by the loop; reads and watches: their components
///     flush    one write buffer at a time
///     fetch    one append per member
///
/// `@unchecked Sendable`: `items` and `isWoken` are accessed only while the mutex of `changed` is held.
final class Inbox<Item>: @unchecked Sendable {
    private let changed = Condition()
    private var items: [Item] = []
    private var isWoken = false

    var count: Int { changed.withLock { items.count } }

    func submit(_ item: sending Item) { changed.notifyAll { items.append(item) } }

    /// Wakes the consumer without an item.
    func wake() { changed.notifyAll { isWoken = true } }

    /// Returns all queued items. Blocks until there is an item, `wake` is called or the timeout expires.
    func takeAll(timeoutMilliseconds: Int? = nil) -> [Item] {
        takeAll(deadline: timeoutMilliseconds.map { WallClock.monotonic + Int64($0) * 1_000_000 })
    }

    func takeAll(deadline: MonotonicTime?) -> [Item] {
        changed.wait(deadline: deadline?.nanoseconds) { !items.isEmpty || isWoken }
        return changed.withLock {
            isWoken = false
            return exchange(&items, with: [])
        }
    }
}
