import APICommon
import HTTPTransport
import MVCC
import NIOCore
import ReplicaCore

/// Receives the pages of a `PagedRead`.
protocol PageConsumer: AnyObject {
    /// The memory that the consumer expects to need for the whole read, given its next page.
    func bytesNeeded(with page: ReadPage) -> Int
    /// Forgets all pages, because the read starts again.
    func reset() throws(V3Error)
    /// - Returns: False to pause the read until `readNextPage` is called.
    func add(_ page: ReadPage, revision: Int64) throws(V3Error) -> Bool
    func fail(_ error: V3Error)
}

/// Takes the `ReadCursor` of a client's call through its steps, within the memory budget.
///
/// The size of a response is unknown until its first page is read. If it does not fit, the read gives up its pages, waits without
/// holding anything, and starts again. That repeats only when the size has doubled, so every read ends.
final class PagedRead {
    let cursor: ReadCursor
    private let context: ServiceContext
    private let caller: V3Caller
    private let consumer: any PageConsumer
    /// The size with which the read was last admitted.
    private var admittedBytes = 32 << 10

    init(_ operation: Operation, _ context: ServiceContext, _ caller: V3Caller, _ consumer: any PageConsumer) {
        (cursor, self.context, self.caller, self.consumer) = (caller.makeCursor(operation), context, caller, consumer)
    }

    func start(isSerializable: Bool) {
        if caller.isCancelled { return }
        let token = context.kv.read(cursor, isSerializable: isSerializable) { [self] result in
            caller.trace.add(context.replica.takeTiming())
            func run() { if !caller.isCancelled { attempt { () throws(V3Error) in try handle(result) } } }
            // The response to a write must not queue behind the pages of all lists.
            if case .done(let page, _) = result, page.bytes > 64 << 10 { context.replica.scheduleBulkWork(run) } else { run() }
        }
        context.withdraw(token, onCancelOf: caller)
    }

    func readNextPage() { start(isSerializable: true) }

    private func attempt(_ body: () throws(V3Error) -> Void) {
        do { try body() } catch { consumer.fail(error) }
    }

    private func handle(_ result: MVCCResult<ReadPage>) throws(V3Error) {
        let (page, revision) = try result.get()
        if case .restart = page.pieces.first {
            try consumer.reset()
            return readNextPage()
        }
        guard page.cursorBytes <= context.budget.maxBytes else { throw .readTooLarge }
        let bytes = consumer.bytesNeeded(with: page) + page.cursorBytes
        // One key does not wait behind the lists of slow readers, unless memory is exhausted.
        let isOneKey = if case .range(let request) = cursor.operation { request.range.end == .single } else { false }
        if bytes > 2 * admittedBytes, !isOneKey || context.budget.isExhausted {
            admittedBytes = bytes
            // The transport keeps it until the response is sent.
            caller.reservation = MemoryReservation(in: context.budget, for: .forResponse(bytes: bytes), address: caller.address)
            if caller.reservation?.grow(to: bytes, resume: readNextPage) == false {
                _ = cursor.restart()
                return try consumer.reset()
            }
        }
        let hasRoom = caller.reservation?.grow(to: bytes) { [self] in
            attempt { () throws(V3Error) in try deliver(page, revision) }
        }
        if hasRoom != false { try deliver(page, revision) }
    }

    private func deliver(_ page: ReadPage, _ revision: Int64) throws(V3Error) {
        guard context.authorizer.mayStillRead(caller, cursor.operation) else { throw .permissionDenied }
        if try consumer.add(page, revision: revision), !page.isLast { readNextPage() }
    }
}

/// The response to `Range`, or to a `Txn` that only reads. gRPC sends its length first, so it is built whole, but only once.
final class UnaryReadResponse: PageConsumer {
    private let context: ServiceContext
    private let completion: UnaryCompletion
    private var encoder: ReadEncoder?

    init(_ context: ServiceContext, _ completion: @escaping UnaryCompletion) {
        (self.context, self.completion) = (context, completion)
    }

    func bytesNeeded(with page: ReadPage) -> Int { (encoder?.body.readableBytes ?? 0) + page.bytes + page.expectedBytes }
    func reset() { encoder = nil }
    func fail(_ error: V3Error) { completion(.failure(error)) }

    func add(_ page: ReadPage, revision: Int64) throws(V3Error) -> Bool {
        if encoder == nil { encoder = ReadEncoder(context.header(revision), maxTxnBytes: context.budget.maxBytes) }
        try encoder?.write(page)
        if page.isLast, let body = encoder.take()?.body { completion(.success(body)) }
        return true
    }
}

/// `KV.RangeStream`: sends each page as a message. A page is read only when the client has accepted the previous one.
final class RangeStreamCall: RequestStream, PageConsumer {
    private let context: ServiceContext
    private let caller: V3Caller
    private let responseStream: any ResponseStream
    private var hasRequest = false
    private weak var read: PagedRead?
    /// The read while it waits for the client.
    private var paused: PagedRead?
    private var pinTimer: Scheduled<Void>?
    private var sentKeys = 0
    /// From then on, a stream that waits for its client no longer delays a compaction.
    private let pinDeadline: NIODeadline

    init(_ context: ServiceContext, _ caller: V3Caller, _ responseStream: any ResponseStream) {
        (self.context, self.caller, self.responseStream) = (context, caller, responseStream)
        pinDeadline = context.loop.now + .seconds(30)
    }

    func receive(_ message: ByteBuffer) {
        guard !exchange(&hasRequest, with: true) else { return }
        do throws(V3Error) {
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
        read?.cursor.pageLimit = RangeLimit(keys: min(sentKeys + 10, RangeLimit.page.keys), bytes: RangeLimit.page.bytes)
    }

    func responsesBecameWritable() { if responseStream.isWritable { endPause()?.readNextPage() } }

    private func endPause() -> PagedRead? {
        pinTimer.take()?.cancel()
        return paused.take()
    }

    /// Later pages are paced by `isWritable`.
    func bytesNeeded(with page: ReadPage) -> Int { sentKeys == 0 ? page.bytes : 0 }
    func reset() throws(V3Error) { if sentKeys > 0 { throw .compacted } }
    func fail(_ error: V3Error) { responseStream.finish(error) }

    func add(_ page: ReadPage, revision: Int64) -> Bool {
        for case .range(let found, let isLast) in page.pieces where isLast || !found.keyValues.isEmpty {
            sentKeys += found.keyValues.count
            caller.trace.streamedKeys = (sentKeys, Int(found.count))
            var message = ByteBufferAllocator().buffer(capacity: page.bytes + 64)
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
        pinTimer = context.loop.assumeIsolated().scheduleTask(deadline: pinDeadline) { [self] in paused?.cursor.pin = nil }
        caller.onCancel { [self] in _ = endPause() }
        return false
    }
}
