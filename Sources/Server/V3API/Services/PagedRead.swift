import APICommon
import HTTPTransport
import MVCC
import NIOCore
import ReplicaCore

/// Receives the pages of a `PagedRead`.
protocol PageConsumer: AnyObject {
    /// Whether it sends each page on its own, instead of keeping all.
    var isStream: Bool { get }
    /// Forgets all pages, because the read starts again.
    func reset() throws(V3Error)
    /// - Returns: False to pause the read until `readNextPage` is called.
    func add(_ page: ReadPage, revision: Int64) throws(V3Error) -> Bool
    func fail(_ error: V3Error)
}

/// Takes the `ReadCursor` of a client's call through its steps, within the memory budget.
///
/// A read is charged for each page that it keeps. If one does not fit, it gives up all, and reads on only to learn its
/// size. Then it waits for that without holding anything, and starts again.
final class PagedRead {
    let cursor: ReadCursor
    private let context: ServiceContext
    private let caller: Caller
    private let consumer: any PageConsumer
    /// The memory for the pages so far, and for those up to the end of the last whole range.
    private var size = (bytes: 0, ofEndedRanges: 0)
    private var isMeasuring = false
    /// The size for which the read has waited.
    private var admittedBytes = 0
    /// Whether a stream has sent keys, and so cannot start again.
    private var hasSent = false

    init(_ operation: Operation, _ context: ServiceContext, _ caller: Caller, _ consumer: any PageConsumer) {
        cursor = caller.makeCursor(operation)
        self.context = context
        self.caller = caller
        self.consumer = consumer
    }

    func start(isSerializable: Bool) {
        if caller.isCancelled { return }
        let token = context.kv.read(cursor, isSerializable: isSerializable) { [self] result in
            caller.trace.add(context.replica.takeTiming())
            func run() {
                if caller.isCancelled { return }
                do throws(V3Error) { try handle(result) } catch { consumer.fail(error) }
            }
            // The response to a write must not queue behind the pages of all lists.
            if case .done(let page, _) = result, page.bytes > 64 << 10 {
                context.replica.scheduleBulkWork(run)
            } else {
                run()
            }
        }
        context.withdraw(token, onCancelOf: caller)
    }

    func readNextPage() {
        if hasSent, !caller.reserve(.response, cursor.pageLimit.bytes, orLater: readNextPage) {
            // The wait has no limit, and must not delay a compaction.
            cursor.pin = nil
            return
        }
        start(isSerializable: true)
    }

    private func handle(_ result: MVCCResult<ReadPage>) throws(V3Error) {
        let (page, revision) = try result.get()
        if case .restart = page.pieces.first {
            try forgetPages()
            size = (0, 0)
            isMeasuring = false
            return readNextPage()
        }
        guard context.authorizer.mayStillRead(caller, cursor.operation) else { throw .permissionDenied }
        let bytes = try addSize(of: page)
        guard !isMeasuring, hasRoom(for: bytes) else { return try waitForRoom(for: bytes, after: page) }
        for case .range(let found, _) in page.pieces {
            caller.trace.rangeKeys = (caller.trace.rangeKeys.returned + found.keyValues.count, Int(found.count))
        }
        let wantsMore = try consumer.add(page, revision: revision)
        if consumer.isStream, page.bytes > 0 {
            hasSent = true
            caller.account?.charge(.response, page.cursorBytes)
        }
        if wantsMore, !page.isLast { readNextPage() }
    }

    private func forgetPages() throws(V3Error) {
        try consumer.reset()
        caller.trace.rangeKeys = (0, 0)
    }

    /// Returns the memory that the read needs with this page.
    private func addSize(of page: ReadPage) throws(V3Error) -> Int {
        let budget = context.budget
        let earlierRanges = size.ofEndedRanges
        size.bytes =
            (consumer.isStream ? 0 : size.bytes) + (page.bytes + 32 * page.pieces.count) * caller.responseCopies
        for case .range(let found, let isLast) in page.pieces {
            // A small transaction can read the same keys thousands of times, whereas one range is no larger than the
            // store.
            guard earlierRanges <= budget.maxBytes else { throw .readTooLarge }
            size.bytes -= ReadPage.bytesSavedPerKey * found.keyValues.count
            if isLast { size.ofEndedRanges = size.bytes }
        }
        guard page.cursorBytes <= budget.maxBytes, size.bytes <= budget.maxResponseBytes else { throw .readTooLarge }
        return size.bytes + page.cursorBytes
    }

    private func hasRoom(for bytes: Int) -> Bool {
        guard bytes > MemoryAccount.smallResponseBytes, let account = caller.account, !account.reserve(.response, bytes)
        else {
            return true
        }
        // The keys may have grown during the wait, and every read must end.
        return (hasSent || bytes <= admittedBytes / 4 * 5) && account.charge(.response, bytes)
    }

    private func waitForRoom(for bytes: Int, after page: ReadPage) throws(V3Error) {
        if hasSent { throw .timedOut }
        try forgetPages()
        caller.account?.release(.response)
        // A sort or a large position cannot go on without its memory, so it asks for twice as much each time.
        isMeasuring = !page.isLast && !consumer.isStream && page.cursorBytes == 0
        if isMeasuring { return readNextPage() }
        _ = cursor.restart()
        size = (0, 0)
        admittedBytes = page.cursorBytes > 0 ? 2 * bytes : bytes
        if caller.reserve(.response, admittedBytes, orLater: readNextPage) { readNextPage() }
    }
}

/// The response to `Range`, or to a `Txn` that only reads. gRPC sends its length first, so it is built whole, but only
/// once.
final class UnaryReadResponse: PageConsumer {
    private let context: ServiceContext
    private let completion: UnaryCompletion
    private var encoder: ReadEncoder?

    init(_ context: ServiceContext, _ completion: @escaping UnaryCompletion) {
        self.context = context
        self.completion = completion
    }

    var isStream: Bool { false }
    func reset() { encoder = nil }
    func fail(_ error: V3Error) { completion(.failure(error)) }

    func add(_ page: ReadPage, revision: Int64) throws(V3Error) -> Bool {
        if encoder == nil { encoder = ReadEncoder(context.header(revision)) }
        try encoder?.write(page)
        if page.isLast, let body = encoder.take()?.body { completion(.success(body)) }
        return true
    }
}

/// `KV.RangeStream`: sends each page as a message. A page is read only when the client has accepted the previous one.
final class RangeStreamCall: RequestStream, PageConsumer {
    private let context: ServiceContext
    private let caller: Caller
    private let responseStream: any ResponseStream
    private var hasRequest = false
    private weak var read: PagedRead?
    /// The read while it waits for the client.
    private var paused: PagedRead?
    private var pinTimer: Scheduled<Void>?
    private var sentKeys = 0
    /// From then on, a stream that waits for its client no longer delays a compaction.
    private let pinDeadline: NIODeadline

    init(_ context: ServiceContext, _ caller: Caller, _ responseStream: any ResponseStream) {
        self.context = context
        self.caller = caller
        self.responseStream = responseStream
        pinDeadline = context.loop.now + .seconds(30)
    }

    func receive(_ message: ByteBuffer) {
        guard !exchange(&hasRequest, with: true) else { return }
        do throws(V3Error) {
            guard caller.keepRequest() else { throw .tooManyRequests }
            let (request, isSerializable) = try KVRequests.range(message)
            try context.authorizer.checkPermissions(of: caller, to: .range(request))
            context.noteRequest(.range(request), isReadOnly: true, by: caller)
            let read = PagedRead(.range(request), context, caller, self)
            self.read = read
            limitNextPage()
            read.start(isSerializable: isSerializable)
        } catch {
            fail(error)
        }
    }

    func inputEnded() { if !hasRequest { fail(.noRequest) } }

    /// As in etcd, the first message has ten keys, and each further one twice as many.
    private func limitNextPage() {
        read?.cursor.pageLimit = RangeLimit(
            keys: min(sentKeys + 10, RangeLimit.page.keys), bytes: RangeLimit.page.bytes)
    }

    func responsesBecameWritable() { if responseStream.isWritable { endPause()?.readNextPage() } }

    private func endPause() -> PagedRead? {
        pinTimer.take()?.cancel()
        return paused.take()
    }

    var isStream: Bool { true }
    func reset() throws(V3Error) { if sentKeys > 0 { throw .compacted } }
    func fail(_ error: V3Error) { responseStream.finish(error) }

    func add(_ page: ReadPage, revision: Int64) -> Bool {
        for case .range(let found, let isLast) in page.pieces where isLast || !found.keyValues.isEmpty {
            sentKeys += found.keyValues.count
            var message = ByteBufferAllocator().buffer(capacity: page.encodedBytes)
            let start = message.beginMessage(1)
            if isLast { message.writeHeader(context.header(revision)) }
            message.writeRange(found, isLast: isLast)
            message.endMessage(at: start)
            responseStream.send(message)
        }
        guard !page.isLast else {
            responseStream.finish(nil)
            return false
        }
        responseStream.flush()
        if sentKeys > 0 { limitNextPage() } else if page.cursorBytes > 0 { read?.cursor.pageLimit = .page }
        if responseStream.isWritable { return true }
        paused = read
        pinTimer = context.loop.assumeIsolated().scheduleTask(deadline: pinDeadline) { [self] in
            paused?.cursor.pin = nil
        }
        caller.onCancel { [self] in _ = endPause() }
        return false
    }
}
