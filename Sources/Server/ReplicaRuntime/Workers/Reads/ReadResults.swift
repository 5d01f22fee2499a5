import Codec
import MVCC
import Platform
import ReplicaCore
import V2Store
import Workers

/// The results that a `ReadPool` has collected, so that each event loop is woken once for all of its own.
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

    /// Whether they count towards the backlog of the loops.
    var isLarge: Bool { bytes > count * Self.smallResultBytes }

    mutating func append(_ result: consuming Element) {
        count += 1
        switch consume result {
        case .message(let message):
            messageBytes += message.resultBytes
            messages.append(message)
        case .page(let number, let result, let queue):
            if case .done(let page, _) = result {
                pageBytes += page.bytes + min(page.cursorBytes, RangeLimit.page.bytes)
            }
            let index = pages.firstIndex { $0.queue === queue } ?? pages.count
            if index == pages.count { pages.append(Pages(queue: queue)) }
            pages[index].batch.replies.append(.page(number: number, result))
        }
    }

    /// Posts and removes all results.
    mutating func post(to mailbox: LoopMailbox) {
        if bytes > Self.listPageBytes { Allocator.keepSparePages() }
        mailbox.post(messages, bytes: isLarge ? messageBytes : 0)
        let receipts = isLarge && pageBytes > 0 ? [mailbox.makeReceipt(bytes: pageBytes)] : []
        while var next = pages.popLast() {
            next.batch.receipts = receipts
            next.queue.post(next.batch)
        }
        messages = []
        count = 0
        messageBytes = 0
        pageBytes = 0
    }
}
