import Codec
import MVCC
import ReplicaCore
import V2Store

/// The results that one thread of a `ReadPool` has collected, so that each event loop is woken once for all of its own.
struct ReadResults {
    enum Element {
        /// For the replica's loop.
        case message(LoopMessage)
        /// The result of a step of `V3Reads`.
        case page(number: UInt64, MVCCResult<ReadPage>, to: LoopQueue<ReplyBatch>)
    }

    private struct Pages {
        let queue: LoopQueue<ReplyBatch>
        var batch = ReplyBatch()
    }

    private var messages: [LoopMessage] = []
    private var messageBytes = 0
    private var pages: [Pages] = []
    private var pageBytes = 0
    private(set) var count = 0

    /// Results up to this size are bounded by the number of pending requests.
    private static let smallResultBytes = 1024
    private static let listPageBytes = 128 << 10

    /// The approximate size in memory.
    var bytes: Int { messageBytes + pageBytes }

    mutating func append(_ result: consuming Element) {
        count += 1
        switch consume result {
        case .message(let message):
            messageBytes += message.resultBytes
            messages.append(message)
        case .page(let number, let result, let queue):
            if case .done(let page, _) = result { pageBytes += page.bytes + min(page.cursorBytes, RangeLimit.page.bytes) }
            let index = pages.firstIndex { $0.queue === queue } ?? pages.count
            if index == pages.count { pages.append(Pages(queue: queue)) }
            pages[index].batch.replies.append(.page(number: number, result))
        }
    }

    /// Posts and removes all results. Blocks while the loops have a backlog of large ones.
    mutating func post(to mailbox: LoopMailbox) {
        if bytes > Self.listPageBytes { Allocator.keepSparePages() }
        let isLarge = bytes > count * Self.smallResultBytes
        if isLarge { mailbox.waitForRoom() }
        mailbox.post(messages, bytes: isLarge ? messageBytes : 0)
        let receipts = isLarge && pageBytes > 0 ? [mailbox.makeReceipt(bytes: pageBytes)] : []
        while var next = pages.popLast() {
            next.batch.receipts = receipts
            next.queue.post(next.batch)
        }
        messages = []
        (count, messageBytes, pageBytes) = (0, 0, 0)
    }
}

extension LoopMessage {
    /// The approximate memory of the keys and values that a query returns.
    var resultBytes: Int {
        switch self {
        // Thousands of streams may catch up at once, each with its own copy of the same large events.
        case .changes(_, let events, _, _): events.reduce(0) { $0 + $1.state.bytes + ($1.previous?.bytes ?? 0) }
        case .watch(_, _, let lookup, _): lookup.bytes
        case .leaseKeys(_, let keys?): keys.reduce(0) { $0 + KeyValue(key: $1).bytes }
        default: 0
        }
    }
}

extension AppliedOutcome {
    /// The approximate memory of the keys and values in its response and its events.
    var bytes: Int {
        switch self {
        case .event(let event): return event.previous?.value.count ?? 0
        case .rejected(.compareFailed(let value?, _), _): return value.actual.count
        case .expired(let events): return events.reduce(0) { $0 + ($1.previous?.value.count ?? 0) }
        case .mvcc(let outcome, let events, _):
            let response = if case .success(.operation(let result)) = outcome { result.bytes } else { 0 }
            return events.reduce(response) { $0 + $1.state.key.count + $1.state.value.count + ($1.previous?.value.count ?? 0) }
        default: return 0
        }
    }
}

extension OperationResult {
    fileprivate var bytes: Int {
        func sum(_ states: [KeyValue]) -> Int { states.reduce(0) { $0 + $1.bytes } }
        return switch self {
        case .range(let result): result.keyValues.bytes
        case .put(let previous): sum(previous.map { [$0] } ?? [])
        case .deleted(_, let previous): sum(previous)
        case .txn(_, let results): results.reduce(0) { $0 + $1.bytes }
        }
    }
}
