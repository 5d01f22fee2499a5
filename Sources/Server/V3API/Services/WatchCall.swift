import APICommon
import DequeModule
import MVCC
import NIOCore
import ReplicaCore
import ReplicaRuntime

/// `etcdserverpb.Watch`: one stream with any number of watches. The replica delivers everything in order, and this type encodes
/// it.
final class WatchCall: RequestStream, GuardedCall {
    private struct Watch {
        /// The watch ID that the client sees.
        let id: Int64
        let isFragmented: Bool
        let wantsPrevious: Bool
        /// Whether it has lost its permission, and is being cancelled.
        var isRevoked = false
        let range: KeyRange
        /// The user that created the watch.
        let identity: V3Caller.Identity?

        /// Its approximate memory, here and in the replica's index of watches.
        var allocatedBytes: Int {
            if case .before(let end) = range.end { 768 + range.start.count + end.count } else { 768 + range.start.count }
        }
    }

    private let context: ServiceContext
    private let caller: V3Caller
    private let responseStream: any ResponseStream
    private var stream: WatchStreamToken?
    /// Keyed by the number that the replica knows, which is never reused. A watch ID, in contrast, is free as soon as its watch
    /// is cancelled.
    private var watches: [Int64: Watch] = [:]
    private var numbers: [Int64: Int64] = [:]
    /// The encoded events of an incomplete revision, in parts that each fit into a fragment, and their number.
    private var held: [Int64: (parts: [ByteBuffer], events: Int)] = [:]
    /// The watches that are still to be checked after a change of permissions; nil until they are listed.
    private var unchecked: [Int64]? = []
    private var nextID: Int64 = 0
    private var lastNumber: Int64 = 0
    /// The last watch whose creation was reported, and the rejections queued after later ones. Clients rely on create responses
    /// being in request order.
    private var lastReportedNumber: Int64 = 0
    private var rejections: Deque<(after: Int64, response: ByteBuffer)> = []
    /// The watches that have lost their permission and whose cancellation the replica has not reported yet.
    private var revokedCount = 0
    /// 1 while the replica owes a progress response, and 2 if further requests have arrived since. Those share the next response.
    private var pendingProgressResponses = 0
    private var isPaused = false
    private var mustResume = false
    private var hasEnded = false
    /// A denied request that is retried once this member has applied everything acknowledged, and the messages received after it.
    private var retry: (number: UInt64, rejected: ByteBuffer, queued: [ByteBuffer], bytes: Int)?
    private var retryNumber: UInt64 = 0
    /// The cluster ID, member ID and term for every response, fetched once per flush.
    private var header: V3Header?

    private static let maxWatches = 100_000
    /// Room for the fields of a response other than its events.
    private static let envelopeBytes = 64
    /// Further requests wait until the replica has created these watches, so that one stream cannot occupy either loop.
    private static let maxUnreported: Int64 = 64
    private static let maxRetryBytes = 256 << 10

    init(_ context: ServiceContext, _ caller: V3Caller, _ responseStream: any ResponseStream) {
        self.context = context
        self.caller = caller
        self.responseStream = responseStream
        caller.onCancel { [weak self] in self?.close() }
    }

    func receive(_ message: ByteBuffer) {
        guard let retry else { return handleRequest(message, isRetry: false) }
        // Copy the message: a slice would retain the whole read buffer.
        self.retry?.queued.append(ByteBuffer(bytes: message.readableBytesView))
        self.retry?.bytes += message.readableBytes + 256
        responseStream.chargeState(message.readableBytes + 256)
        // Too much is queued: stop waiting, and decide on the current state.
        if retry.bytes > Self.maxRetryBytes { runRetry() }
    }

    private func handleRequest(_ message: ByteBuffer, isRetry: Bool) {
        if hasEnded { return }
        do throws(V3Error) {
            if stream == nil {
                stream = context.kv.openWatches(self)
                context.authorizer.watchGuard.add(self)
            }
            // As with any `oneof`, the last field wins.
            var chosen: (field: UInt64, message: ByteBuffer)?
            var reader = ProtobufReader(message)
            while let (field, value) = try reader.next() { chosen = (field, value.message) }
            switch chosen {
            case (1, let request)?:
                if try !create(request, isRetry: isRetry) { retryAfterCatchUp(at: message) }
            case (2, let request)?: try cancel(request)
            case (3, _)?:
                pendingProgressResponses = min(pendingProgressResponses + 1, 2)
                if pendingProgressResponses == 1, let stream { context.kv.requestProgress(of: stream) }
            default: break
            }
        } catch {
            finish(error)
        }
    }

    func responsesBecameWritable() {
        guard mustResume, let stream else { return }
        mustResume = false
        context.kv.resume(stream)
    }

    private func retryAfterCatchUp(at message: ByteBuffer) {
        retryNumber += 1
        let number = retryNumber
        retry = (number, ByteBuffer(bytes: message.readableBytesView), [], 0)
        responseStream.chargeState(message.readableBytes)
        context.authorizer.catchUp(for: caller) { [self] in
            if !hasEnded { finish($0) }
        } then: { [self] in
            if retry?.number == number { runRetry() }
        }
    }

    private func runRetry() {
        guard let (_, denied, queued, bytes) = retry else { return }
        responseStream.chargeState(-denied.readableBytes - bytes)
        retry = nil
        for message in [denied] + queued { handleRequest(message, isRetry: true) }
    }

    /// - Returns: False if the caller lacks permission according to this member's state, which may be stale.
    private func create(_ message: ByteBuffer, isRetry: Bool) throws(V3Error) -> Bool {
        var (key, end): ([UInt8], [UInt8]) = ([], [])
        var watch = MVCCWatch(id: 0, range: KeyRange([]))
        var (id, isFragmented): (Int64, Bool) = (0, false)
        var reader = ProtobufReader(message)
        while let (field, value) = try reader.next() {
            switch field {
            case 1: key = value.array
            case 2: end = value.array
            case 3: watch.since = value.signed
            case 4: watch.wantsProgress = value.isTrue
            case 5:
                let filters = try value.packed()
                if filters.contains(0) { watch.withoutPuts = true }
                if filters.contains(1) { watch.withoutDeletions = true }
            case 6: watch.wantsPrevious = value.isTrue
            case 7: id = value.signed
            case 8: isFragmented = value.isTrue
            default: break
            }
        }
        if watch.since < 0 { return reject(V3Error.compacted.message) }
        // The smallest possible key.
        if key.isEmpty { key = [0] }
        watch.range = KeyRange(key: key, rangeEnd: end)
        do throws(V3Error) {
            try context.authorize(caller, .operation(.range(RangeRequest(watch.range))))
        } catch {
            if !isRetry, error.mayBeStale, context.mayRejectOnStaleState { return false }
            return reject(error.goDescription)
        }
        if case .before(let end) = watch.range.end, !key.lexicographicallyPrecedes(end) {
            return reject("mvcc: watcher range is empty")
        }
        guard numbers.count < Self.maxWatches, let stream else {
            return reject("etcdserver: too many watches on this stream (limit \(Self.maxWatches)); open another stream")
        }
        if id == 0 {
            while numbers[nextID] != nil { nextID += 1 }
            id = nextID
            nextID += 1
        } else if numbers[id] != nil {
            return reject("mvcc: duplicate watch ID provided on the WatchStream")
        }
        lastNumber += 1
        watch.id = lastNumber
        numbers[id] = lastNumber
        watches[lastNumber] = Watch(
            id: id, isFragmented: isFragmented, wantsPrevious: watch.wantsPrevious, range: watch.range, identity: caller.identity)
        responseStream.chargeState(watches[lastNumber]?.allocatedBytes ?? 0)
        context.traffic.count(.range(RangeRequest(watch.range)), by: caller)
        if lastNumber - lastReportedNumber >= Self.maxUnreported, !isPaused {
            isPaused = true
            responseStream.pauseRequests()
        }
        context.kv.add(watch, to: stream)
        return true
    }

    private func reject(_ reason: String) -> Bool {
        var response = ByteBuffer(header: context.header)
        response.writeField(2, -1 as Int64)
        response.writeField(3, true)
        response.writeField(4, true)
        response.writeField(6, Array(reason.utf8))
        rejections.append((lastNumber, response))
        sendRejections()
        responseStream.flush()
        return true
    }

    private func sendRejections() {
        while let first = rejections.first, first.after <= lastReportedNumber {
            rejections.removeFirst()
            responseStream.send(first.response)
        }
    }

    private func cancel(_ message: ByteBuffer) throws(V3Error) {
        var id: Int64 = 0
        var reader = ProtobufReader(message)
        while let (field, value) = try reader.next() { if field == 1 { id = value.signed } }
        guard let number = numbers.removeValue(forKey: id), let stream else { return }
        context.kv.cancel(watch: number, of: stream)
    }

    private func finish(_ error: V3Error?) {
        close()
        responseStream.finish(error)
    }

    private func close() {
        if hasEnded { return }
        hasEnded = true
        if let stream { context.kv.close(stream) }
        context.authorizer.watchGuard.remove(self)
        stream = nil
        (watches, numbers, held) = ([:], [:], [:])
    }

    // MARK: Permissions

    func permissionsChanged() { unchecked = nil }

    func recheckNext() -> Bool {
        if unchecked == nil { unchecked = Array(watches.keys) }
        guard let number = unchecked?.last else { return false }
        _ = permittedWatch(number)
        _ = unchecked?.popLast()
        return true
    }

    /// Returns nil for a watch that its creator would no longer be allowed to create, and cancels it.
    private func permittedWatch(_ number: Int64) -> Watch? {
        guard let watch = watches[number], !watch.isRevoked, let stream else { return nil }
        if unchecked?.isEmpty == true || context.authorizer.mayStillRead(watch.identity, watch.range) { return watch }
        watches[number]?.isRevoked = true
        revokedCount += 1
        context.kv.cancel(watch: number, of: stream)
        return nil
    }
}

extension WatchCall: MVCCWatchSink {
    var acceptsEvents: Bool {
        if responseStream.isWritable { return true }
        mustResume = true
        return false
    }

    func created(watch: Int64, revision: Int64) {
        guard let id = watches[watch]?.id else { return }
        var response = makeResponse(id, revision: revision)
        response.writeField(3, true)
        responseStream.send(response)
        lastReportedNumber = max(lastReportedNumber, watch)
        if !rejections.isEmpty { sendRejections() }
        guard isPaused, watch == lastNumber else { return }
        isPaused = false
        responseStream.resumeRequests()
    }

    func events(_ events: [SharedMVCCEvent], watch: Int64, revision: Int64?) {
        guard let watch = permittedWatch(watch) else { return }
        context.metrics.counts.eventsSent &+= UInt64(events.count)
        var rest = events[...]
        while let first = rest.first?.event.state.modified {
            let sent = revision == nil ? rest.prefix { $0.event.state.modified == first } : rest
            send(sent.lazy.map { watch.wantsPrevious ? $0.withPrevious : $0.plain }, to: watch, revision: revision ?? first)
            rest = rest[sent.endIndex...]
        }
    }

    /// Sends encoded events as one response, or as its fragments. Those are sent together: etcd's client loses events if another
    /// watch's response comes between them.
    private func send(_ parts: some RandomAccessCollection<ByteBuffer>, to watch: Watch, revision: Int64) {
        let maxBytes = watch.isFragmented ? context.limits.maxMessageBytes - Self.envelopeBytes : .max
        var rest = parts[...]
        while !rest.isEmpty {
            var (count, bytes) = (0, 0)
            for part in rest {
                if count > 0, bytes + part.readableBytes >= maxBytes { break }
                (count, bytes) = (count + 1, bytes + part.readableBytes)
            }
            var response = makeResponse(watch.id, revision: revision, capacity: bytes)
            response.writeField(7, count < rest.count)
            for part in rest.prefix(count) { response.writeImmutableBuffer(part) }
            responseStream.send(response)
            rest = rest.dropFirst(count)
        }
    }

    func hold(_ events: [SharedMVCCEvent], watch number: Int64) {
        guard let wantsPrevious = watches[number]?.wantsPrevious else { return }
        var part = ByteBuffer()
        // A copy has no spare capacity.
        func endPart() { held[number, default: ([], 0)].parts.append(ByteBuffer(bytes: part.readableBytesView)) }
        for event in events {
            let encoded = wantsPrevious ? event.withPrevious : event.plain
            if part.readableBytes > 0,
                Self.envelopeBytes + part.readableBytes + encoded.readableBytes >= context.limits.maxMessageBytes
            {
                endPart()
                part.clear()
            }
            part.writeImmutableBuffer(encoded)
        }
        endPart()
        held[number]?.events += events.count
    }

    func endHolding(watch number: Int64, sendingAt revision: Int64?) {
        guard let (parts, events) = held.removeValue(forKey: number), let revision, let watch = permittedWatch(number) else {
            return
        }
        context.metrics.counts.eventsSent &+= UInt64(events)
        send(parts, to: watch, revision: revision)
    }

    func progress(watch: Int64?, revision: Int64) {
        if let watch, permittedWatch(watch) == nil { return }
        // The events of a revoked watch are dropped, so a notification must not cover it. The request follows its cancellation.
        if watch == nil, revokedCount > 0, let stream { return context.kv.requestProgress(of: stream) }
        responseStream.send(makeResponse(watch.flatMap { watches[$0]?.id } ?? -1, revision: revision))
        guard watch == nil, pendingProgressResponses > 0 else { return }
        pendingProgressResponses -= 1
        if pendingProgressResponses == 1, let stream { context.kv.requestProgress(of: stream) }
    }

    func cancelled(watch: Int64, compacted: Int64?, revision: Int64) {
        guard let removed = watches.removeValue(forKey: watch) else { return }
        responseStream.chargeState(-removed.allocatedBytes)
        if removed.isRevoked { revokedCount -= 1 }
        // The ID may already belong to a new watch.
        if numbers[removed.id] == watch { numbers[removed.id] = nil }
        // etcd reports no header revision for a watch that was cancelled by compaction.
        var response = makeResponse(removed.id, revision: compacted == nil ? revision : 0)
        response.writeField(4, true)
        if let compacted { response.writeField(5, compacted) }
        if removed.isRevoked { response.writeField(6, Array(V3Error.permissionDenied.goDescription.utf8)) }
        responseStream.send(response)
        lastReportedNumber = max(lastReportedNumber, watch)
        if !rejections.isEmpty { sendRejections() }
    }

    func flush() {
        header = nil
        responseStream.flush()
    }

    func ended(_ reason: Unavailable) {
        if hasEnded { return }
        // The replica has already dropped the stream.
        stream = nil
        finish(V3Error(reason))
    }

    private func makeResponse(_ id: Int64, revision: Int64, capacity: Int = 0) -> ByteBuffer {
        var header = self.header ?? context.header(nil)
        self.header = header
        header.revision = revision
        var response = ByteBufferAllocator().buffer(capacity: capacity + header.fieldBytes + 24)
        response.writeHeader(header)
        response.writeField(2, id)
        return response
    }
}

/// An event encoded as field 11 of `WatchResponse`. The first watch that needs it encodes and caches it.
extension SharedMVCCEvent {
    fileprivate var plain: ByteBuffer {
        if let cached = encoded.plain { return cached.buffer }
        let buffer = encode(withPrevious: false)
        encoded.plain = buffer
        return buffer
    }

    fileprivate var withPrevious: ByteBuffer {
        guard event.previous != nil else { return plain }
        if let cached = encoded.withPrevious { return cached.buffer }
        let buffer = encode(withPrevious: true)
        encoded.withPrevious = buffer
        return buffer
    }

    private func encode(withPrevious: Bool) -> ByteBuffer {
        // A delete event has only the key and its revision.
        let state = event.isDeletion ? KeyValue(key: event.state.key, modified: event.state.modified) : event.state
        let previous = withPrevious ? event.previous : nil
        let bytes =
            ProtobufSize.field(event.isDeletion) + ProtobufSize.message(state.encodedBytes)
            + (previous.map { ProtobufSize.message($0.encodedBytes) } ?? 0)
        var buffer = ByteBufferAllocator().buffer(capacity: ProtobufSize.message(bytes))
        buffer.writeMessageHead(11, bytes: bytes)
        buffer.writeField(1, event.isDeletion)
        buffer.writeKeyValue(2, state)
        if let previous { buffer.writeKeyValue(3, previous) }
        return buffer
    }
}

extension ProtobufReader.Payload {
    /// The values of a repeated varint field, packed or not.
    func packed() throws(V3Error) -> [UInt64] {
        switch self {
        case .number(let value): return [value]
        case .fixed: return []
        case .bytes(let slice): return try ProtobufReader.numbers(slice)
        }
    }
}
