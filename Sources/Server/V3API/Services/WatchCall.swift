import APICommon
import DequeModule
import EtcdProto
import HTTPTransport
import MVCC
import NIOCore
import ReplicaCore
import ReplicaRuntime

/// `etcdserverpb.Watch`: one stream with any number of watches. The replica delivers everything in order, and this type
/// encodes it.
final class WatchCall: RequestStream, GuardedCall {
    private struct Watch {
        /// The watch ID that the client sees.
        let id: Int64
        let isFragmented: Bool
        let options: MVCCWatch
        /// Whether it has lost its permission, and is being cancelled.
        var isRevoked = false
        /// The user that created the watch.
        let identity: Caller.Identity?

        var range: KeyRange { options.range }
    }

    private let context: ServiceContext
    private let caller: Caller
    private let responseStream: any ResponseStream
    private let admission: EventAdmission
    private var stream: WatchStreamToken?
    /// Keyed by the number that the replica knows, which is never reused. A watch ID, in contrast, is free as soon as
    /// its watch is cancelled.
    private var watches: [Int64: Watch] = [:]
    private var numbers: [Int64: Int64] = [:]
    /// The highest number of watches so far. A stream's tables never shrink, so each slot stays charged until it ends.
    private var slotCount = 0
    private static let slotBytes = 384
    /// The encoded events of an incomplete revision, in parts that each fit into a fragment, and their number.
    private var held: [Int64: (parts: [OutputPiece], events: Int)] = [:]
    /// The watches that are still to be checked after a change of permissions; nil until they are listed.
    private var unchecked: [Int64]? = []
    /// Nil until the first watch is created.
    private var subject: WatchGuard.Subject?
    private var nextID: Int64 = 0
    private var lastNumber: Int64 = 0
    /// The last watch whose creation was reported, and the rejections queued after later ones. Clients rely on create
    /// responses being in request order.
    private var lastReportedNumber: Int64 = 0
    private var rejections: Deque<(after: Int64, response: ByteBuffer)> = []
    /// The watches that have lost their permission and whose cancellation the replica has not reported yet.
    private var revokedCount = 0
    /// 1 while the replica owes a progress response, and 2 if further requests have arrived since. Those share the next
    /// response.
    private var pendingProgressResponses = 0
    private var isPaused = false
    private var mustResume = false
    private var hasEnded = false
    /// The cluster ID, member ID and term for every response, fetched once per flush.
    private var header: V3Header?

    /// Room for the fields of a response other than its events.
    private static let envelopeBytes = 64
    /// Further requests wait until the replica has created these watches, so that one stream cannot occupy either loop.
    private static let maxUnreported: Int64 = 64
    /// A request has one field. Merging each repetition of it would copy the filters of all the earlier ones.
    private static let maxRequestFields = 8

    init(_ context: ServiceContext, _ caller: Caller, _ responseStream: any ResponseStream) {
        self.context = context
        self.caller = caller
        self.responseStream = responseStream
        admission = EventAdmission(caller, responseStream, loop: context.loop)
        caller.onCancel { [weak self] in self?.close() }
    }

    func receive(_ message: ByteBuffer) { handleRequest(message, isRetry: false) }

    private func handleRequest(_ message: ByteBuffer, isRetry: Bool) {
        if hasEnded { return }
        do throws(V3Error) {
            if stream == nil { stream = context.kv.openWatches(self) }
            guard try FieldCount(decoding: message).count <= Self.maxRequestFields else { throw .malformed }
            switch try Etcdserverpb_WatchRequest(decoding: message).requestUnion {
            case .createRequest(let request):
                if !create(request, isRetry: isRetry) { retryAfterCatchUp(at: message) }
            case .cancelRequest(let request): cancel(watch: request.watchID)
            case .progressRequest:
                pendingProgressResponses = min(pendingProgressResponses + 1, 2)
                if pendingProgressResponses == 1, let stream { context.kv.requestProgress(of: stream) }
            case nil: break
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

    /// Tries a denied request again once this member has applied everything acknowledged.
    private func retryAfterCatchUp(at message: ByteBuffer) {
        guard let held = responseStream.holdBack(message, of: caller) else { return }
        context.authorizer.catchUp(for: caller) { [self] in
            if !hasEnded { finish($0) }
        } then: { [self] in
            handleRequest(responseStream.resume(held, of: caller), isRetry: true)
        }
    }

    /// - Returns: False if the caller lacks permission according to this member's state, which may be stale.
    private func create(_ request: Etcdserverpb_WatchCreateRequest, isRetry: Bool) -> Bool {
        if request.startRevision < 0 { return reject(V3Error.compacted.message) }
        // An empty key means the smallest possible one.
        let key = request.key.isEmpty ? [0] : [UInt8](request.key)
        var watch = MVCCWatch(id: 0, range: KeyRange(key: key, rangeEnd: [UInt8](request.rangeEnd)))
        watch.since = request.startRevision
        watch.wantsProgress = request.progressNotify
        watch.wantsPrevious = request.prevKv
        watch.withoutPuts = request.filters.contains(.noput)
        watch.withoutDeletions = request.filters.contains(.nodelete)
        do throws(V3Error) {
            try context.authorize(caller, .operation(.range(RangeRequest(watch.range))))
        } catch {
            if !isRetry, error.mayBeStale, context.mayRejectOnStaleState { return false }
            return reject(error.goDescription)
        }
        if case .before(let end) = watch.range.end, !key.lexicographicallyPrecedes(end) {
            return reject("mvcc: watcher range is empty")
        }
        guard let stream else { return true }
        guardWatches()
        var id = request.watchID
        if id == 0 {
            while numbers[nextID] != nil { nextID += 1 }
            id = nextID
            nextID += 1
        } else if numbers[id] != nil {
            return reject("mvcc: duplicate watch ID provided on the WatchStream")
        }
        let bytes = watch.range.watchBytes - (watches.count < slotCount ? Self.slotBytes : 0)
        guard caller.keep(bytes) else {
            return reject("etcdserver: too many requests; cancel other watches, or raise --memory-budget")
        }
        slotCount = max(slotCount, watches.count + 1)
        lastNumber += 1
        watch.id = lastNumber
        numbers[id] = lastNumber
        watches[lastNumber] = Watch(
            id: id, isFragmented: request.fragment, options: watch, identity: caller.identity)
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
        response.writeField(Field.WatchResponse.watchID, -1 as Int64)
        response.writeField(Field.WatchResponse.created, true)
        response.writeField(Field.WatchResponse.canceled, true)
        response.writeField(Field.WatchResponse.cancelReason, Array(reason.utf8))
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

    private func cancel(watch id: Int64) {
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
        if let subject = subject.take() { context.authorizer.watchGuard.remove(self, of: subject) }
        stream = nil
        watches = [:]
        numbers = [:]
        held = [:]
    }

    // MARK: Permissions

    /// Has the stream checked whenever the permissions of its caller change.
    private func guardWatches() {
        let user: WatchGuard.Subject = .v3User(caller.identity?.user)
        guard subject != user, subject != .other else { return }
        if let subject { context.authorizer.watchGuard.remove(self, of: subject) }
        let new: WatchGuard.Subject = subject == nil ? user : .other
        context.authorizer.watchGuard.add(self, of: new)
        subject = new
    }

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
        if admission.isOpen { return true }
        mustResume = true
        return false
    }

    func admits(_ events: [SharedMVCCEvent], watch: Int64) -> Bool {
        let bytes = events.reduce(0) { $0 + $1.event.state.bytes + ($1.event.previous?.bytes ?? 0) }
        if admission.admits(bytes, of: watch, orResumes: self) { return true }
        mustResume = true
        return false
    }

    func created(watch: Int64, revision: Int64) {
        guard let id = watches[watch]?.id else { return }
        var response = makeResponse(id, revision: revision)
        response.writeField(Field.WatchResponse.created, true)
        responseStream.send(response)
        lastReportedNumber = max(lastReportedNumber, watch)
        if !rejections.isEmpty { sendRejections() }
        guard isPaused, watch == lastNumber else { return }
        isPaused = false
        responseStream.resumeRequests()
    }

    func events(_ events: [SharedMVCCEvent], watch number: Int64, revision: Int64?) {
        defer { admission.release(after: number) }
        guard let watch = permittedWatch(number) else { return }
        context.metrics.counts.eventsSent &+= UInt64(events.count)
        var rest = events[...]
        while let first = rest.first?.event.state.modified {
            let sent = revision == nil ? rest.prefix { $0.event.state.modified == first } : rest
            let bytes = sent.encodedBytes(for: watch.options)
            if bytes <= MemoryAccount.smallResponseBytes {
                var response = makeResponse(watch.id, revision: revision ?? first, capacity: bytes)
                for event in sent { response.writeImmutableBuffer(event.field(for: watch.options)) }
                responseStream.send(response)
            } else {
                guard let parts = share(sent, with: watch) else { return }
                send(parts, to: watch, revision: revision ?? first)
            }
            rest = rest[sent.endIndex...]
        }
    }

    /// Sends encoded events as one response, or as its fragments. Those are sent together: etcd's client loses events
    /// if another watch's response comes between them.
    private func send(_ parts: [OutputPiece], to watch: Watch, revision: Int64) {
        let fragments = watch.isFragmented ? split(parts[...], by: \.bytes.readableBytes) : [parts[...]]
        for fragment in fragments {
            var response = makeResponse(watch.id, revision: revision)
            response.writeField(Field.WatchResponse.fragment, fragment.endIndex < parts.count)
            responseStream.send(response, events: Array(fragment))
        }
    }

    /// Returns runs that each fit into a fragment.
    private func split<Element>(_ elements: ArraySlice<Element>, by size: (Element) -> Int) -> [ArraySlice<Element>] {
        var runs = [ArraySlice<Element>]()
        var rest = elements
        while !rest.isEmpty {
            var bytes = Self.envelopeBytes
            let fitting = rest.prefix {
                bytes += size($0)
                return bytes < context.settings.maxMessageBytes
            }
            runs.append(rest.prefix(max(1, fitting.count)))
            rest = rest.dropFirst(max(1, fitting.count))
        }
        return runs
    }

    /// Returns nil, and ends the call, if the events cannot be kept. The client then resumes before them.
    private func share(_ events: ArraySlice<SharedMVCCEvent>, with watch: Watch) -> [OutputPiece]? {
        var parts: [OutputPiece] = []
        for run in split(events, by: { $0.field(for: watch.options).readableBytes }) {
            let encoding = context.events.encoding(of: run, for: watch.options, as: responseStream.eventFormat)
            let part =
                caller.account == nil
                ? OutputPiece(encoding.bytes) : caller.account?.share(encoding.bytes, of: encoding)
            guard let part else {
                context.budget.recordEviction()
                finish(.timedOut)
                return nil
            }
            parts.append(part)
        }
        return parts
    }

    func hold(_ events: [SharedMVCCEvent], watch number: Int64) {
        guard let watch = watches[number], let parts = share(events[...], with: watch) else { return }
        held[number, default: ([], 0)].parts += parts
        held[number]?.events += events.count
    }

    func endHolding(watch number: Int64, sendingAt revision: Int64?) {
        defer { admission.release(after: number) }
        guard let (parts, events) = held.removeValue(forKey: number), let revision, let watch = permittedWatch(number)
        else {
            return
        }
        context.metrics.counts.eventsSent &+= UInt64(events)
        send(parts, to: watch, revision: revision)
    }

    func progress(watch: Int64?, revision: Int64) {
        if let watch, permittedWatch(watch) == nil { return }
        // The events of a revoked watch are dropped, so a notification must not cover it. The request follows its
        // cancellation.
        if watch == nil, revokedCount > 0, let stream { return context.kv.requestProgress(of: stream) }
        responseStream.send(makeResponse(watch.flatMap { watches[$0]?.id } ?? -1, revision: revision))
        guard watch == nil, pendingProgressResponses > 0 else { return }
        pendingProgressResponses -= 1
        if pendingProgressResponses == 1, let stream { context.kv.requestProgress(of: stream) }
    }

    func cancelled(watch: Int64, compacted: Int64?, revision: Int64) {
        guard let removed = watches.removeValue(forKey: watch) else { return }
        caller.drop(removed.range.watchBytes - Self.slotBytes)
        admission.release(after: watch)
        if removed.isRevoked { revokedCount -= 1 }
        // The ID may already belong to a new watch.
        if numbers[removed.id] == watch { numbers[removed.id] = nil }
        // etcd reports no header revision for a watch that was cancelled by compaction.
        var response = makeResponse(removed.id, revision: compacted == nil ? revision : 0)
        response.writeField(Field.WatchResponse.canceled, true)
        if let compacted { response.writeField(Field.WatchResponse.compactRevision, compacted) }
        if removed.isRevoked {
            response.writeField(Field.WatchResponse.cancelReason, Array(V3Error.permissionDenied.goDescription.utf8))
        }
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
        response.writeField(Field.WatchResponse.watchID, id)
        return response
    }
}

extension KeyRange {
    /// The approximate memory of a watch, here and in the replica's index of watches.
    var watchBytes: Int { 768 + bytes }
}
