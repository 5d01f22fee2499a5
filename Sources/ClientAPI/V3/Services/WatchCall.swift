import NIOCore
import ReplicaHost
import Revisions

/// `etcdserverpb.Watch`: one call with any number of watches (spec v3.md §4). The replica tells everything in its order; here it gets its form.
final class WatchCall: Inlet {
    private struct Watch {
        /// As the client calls it.
        let id: Int64
        let isFragmented: Bool
        let wantsPrevious: Bool
        let range: KeyRange
        /// Whoever asked for it.
        let identity: V3Caller.Identity?
        /// Why the server ends it.
        var reason = ""

        /// Its approximate memory, here and in the replica's index of watches.
        var allocatedBytes: Int {
            if case .before(let end) = range.end { 768 + range.start.count + end.count } else { 768 + range.start.count }
        }
    }

    private let core: V3Core
    private let caller: V3Caller
    private let outlet: any Outlet
    private var stream: WatchStreamToken?
    /// By the number that the replica knows, which is never used twice: an id is free as soon as its watch is cancelled.
    private var watches: [Int64: Watch] = [:]
    private var numbers: [Int64: Int64] = [:]
    private var nextID: Int64 = 0
    private var lastNumber: Int64 = 0
    /// The last one of which the client has heard, and refusals that have to wait for others: he counts on the order.
    private var toldNumber: Int64 = 0
    private var refusals: [(behind: Int64, answer: ByteBuffer)] = []
    private var mustResume = false
    private var hasEnded = false
    /// A request that was refused, and is looked at once more when this member has heard of everything that was acknowledged; and what came behind it.
    private var late: (number: UInt64, refused: ByteBuffer, behind: [ByteBuffer], bytes: Int)?
    private var lateNumber: UInt64 = 0
    /// Cluster, member and term stand in each answer; they are asked for once a turn.
    private var header: V3Header?

    private static let watchesMax = 100_000
    private static let lateBytesMax = 256 << 10

    init(_ core: V3Core, _ caller: V3Caller, _ outlet: any Outlet) {
        self.core = core
        self.caller = caller
        self.outlet = outlet
        caller.whenLeft { [weak self] in self?.close() }
    }

    func receive(_ message: ByteBuffer) {
        guard let late else { return take(message, isLate: false) }
        // A part of what was read would keep all of that.
        self.late?.behind.append(ByteBuffer(bytes: message.readableBytesView))
        self.late?.bytes += message.readableBytes + 256
        outlet.chargeState(message.readableBytes + 256)
        // The refusal stands.
        if late.bytes > Self.lateBytesMax { goOn() }
    }

    private func take(_ message: ByteBuffer, isLate: Bool) {
        if hasEnded { return }
        do throws(V3Error) {
            if stream == nil {
                stream = core.revisions.openWatches(self)
                core.authority.add(self)
            }
            // The last one counts, as everywhere where only one of several can be.
            var chosen: (field: UInt64, message: ByteBuffer)?
            var reader = ProtobufReader(message)
            while let (field, value) = try reader.next() { chosen = (field, value.message) }
            switch chosen {
            case (1, let request)?:
                if try !create(request, isLate: isLate) { lookAgain(at: message) }
            case (2, let request)?: try cancel(request)
            case (3, _)?: if let stream { core.revisions.requestProgress(of: stream) }
            default: break
            }
        } catch {
            finish(error)
        }
    }

    func takesMore() {
        guard mustResume, let stream else { return }
        mustResume = false
        core.revisions.resume(stream)
    }

    private func lookAgain(at message: ByteBuffer) {
        lateNumber += 1
        let number = lateNumber
        late = (number, ByteBuffer(bytes: message.readableBytesView), [], 0)
        outlet.chargeState(message.readableBytes)
        core.authority.wait(for: caller) { [self] in if late?.number == number { goOn() } }
    }

    private func goOn() {
        guard let (_, refused, behind, bytes) = late else { return }
        outlet.chargeState(-refused.readableBytes - bytes)
        late = nil
        for message in [refused] + behind { take(message, isLate: true) }
    }

    /// - Returns: false when its caller has no right that this member knows of, and it may not know the newest.
    private func create(_ message: ByteBuffer, isLate: Bool) throws(V3Error) -> Bool {
        var (key, end): ([UInt8], [UInt8]) = ([], [])
        var watch = RevisionWatch(id: 0, range: KeyRange([]))
        var (id, isFragmented): (Int64, Bool) = (0, false)
        var reader = ProtobufReader(message)
        while let (field, value) = try reader.next() {
            switch field {
            case 1: key = value.array
            case 2: end = value.array
            // To etcd a negative one lies before all history, and is not the present.
            case 3: watch.since = value.signed < 0 ? 1 : value.signed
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
        // The smallest key there is.
        if key.isEmpty { key = [0] }
        watch.range = KeyRange(key: key, rangeEnd: end)
        do throws(V3Error) {
            try core.authorize(caller, .operation(.range(RangeRequest(watch.range))))
        } catch {
            if !isLate, error.mayBeOld, core.mayRefuse { return false }
            return refuse(error.textInGo)
        }
        if case .before(let end) = watch.range.end, !key.lexicographicallyPrecedes(end) { return refuse("mvcc: watcher range is empty") }
        if id == 0 {
            while numbers[nextID] != nil { nextID += 1 }
            id = nextID
            nextID += 1
        } else if numbers[id] != nil {
            return refuse("mvcc: duplicate watch ID provided on the WatchStream")
        }
        guard numbers.count < Self.watchesMax, let stream else { throw .tooManyRequests }
        lastNumber += 1
        watch.id = lastNumber
        numbers[id] = lastNumber
        watches[lastNumber] = Watch(id: id, isFragmented: isFragmented, wantsPrevious: watch.wantsPrevious, range: watch.range, identity: caller.identity)
        outlet.chargeState(watches[lastNumber]?.allocatedBytes ?? 0)
        core.revisions.add(watch, to: stream)
        return true
    }

    private func refuse(_ reason: String) -> Bool {
        var answer = ByteBuffer(header: core.header)
        answer.writeField(2, -1 as Int64)
        answer.writeField(3, true)
        answer.writeField(4, true)
        answer.writeField(6, Array(reason.utf8))
        refusals.append((lastNumber, answer))
        tellRefusals()
        outlet.flush()
        return true
    }

    private func tellRefusals() {
        while let first = refusals.first, first.behind <= toldNumber {
            refusals.removeFirst()
            outlet.send(first.answer)
        }
    }

    private func cancel(_ message: ByteBuffer) throws(V3Error) {
        var id: Int64 = 0
        var reader = ProtobufReader(message)
        while let (field, value) = try reader.next() { if field == 1 { id = value.signed } }
        guard let number = numbers.removeValue(forKey: id), let stream else { return }
        core.revisions.cancel(watch: number, of: stream)
    }

    private func finish(_ error: V3Error?) {
        close()
        outlet.finish(error)
    }

    private func close() {
        if hasEnded { return }
        hasEnded = true
        if let stream { core.revisions.close(stream) }
        core.authority.remove(self)
        stream = nil
        (watches, numbers) = ([:], [:])
    }
}

extension WatchCall: GuardedCall {
    /// A watch goes on for as long as whoever asked for it might ask for it again.
    func rightsChanged() {
        guard let stream else { return }
        for (number, watch) in watches where watch.reason.isEmpty && !core.authority.mayStillRead(watch.identity, watch.range) {
            watches[number]?.reason = V3Error.permissionDenied.textInGo
            core.revisions.cancel(watch: number, of: stream)
        }
    }
}

extension WatchCall: RevisionWatchSink {
    var takesEvents: Bool {
        if outlet.takesMore { return true }
        mustResume = true
        return false
    }

    func created(watch: Int64, revision: Int64) {
        guard let id = watches[watch]?.id else { return }
        var answer = begin(id, revision: revision)
        answer.writeField(3, true)
        outlet.send(answer)
        toldNumber = max(toldNumber, watch)
        if !refusals.isEmpty { tellRefusals() }
    }

    func events(_ events: [SharedRevisionEvent], watch: Int64, revision: Int64) {
        guard let watch = watches[watch], watch.reason.isEmpty else { return }
        let encoded = events.map { watch.wantsPrevious ? $0.withPrevious : $0.plain }
        let bytes = encoded.reduce(0) { $0 + $1.readableBytes }
        guard watch.isFragmented, bytes >= core.limits.messageBytesMax, events.count > 1 else {
            var answer = begin(watch.id, revision: revision, capacity: bytes)
            for event in encoded { answer.writeImmutableBuffer(event) }
            return outlet.send(answer)
        }
        var rest = encoded[...]
        while !rest.isEmpty {
            var (count, length) = (0, 64)
            for event in rest {
                length += event.readableBytes
                if count > 0, length >= core.limits.messageBytesMax { break }
                count += 1
            }
            var answer = begin(watch.id, revision: revision, capacity: length)
            answer.writeField(7, count < rest.count)
            for event in rest.prefix(count) { answer.writeImmutableBuffer(event) }
            outlet.send(answer)
            rest = rest.dropFirst(count)
        }
    }

    func progress(watch: Int64?, revision: Int64) {
        if let watch, watches[watch] == nil { return }
        outlet.send(begin(watch.flatMap { watches[$0]?.id } ?? -1, revision: revision))
    }

    func cancelled(watch: Int64, compacted: Int64?, revision: Int64) {
        guard let known = watches.removeValue(forKey: watch) else { return }
        outlet.chargeState(-known.allocatedBytes)
        // Unless another has it by now.
        if numbers[known.id] == watch { numbers[known.id] = nil }
        // The revision of one that came too late is that of its store, and etcd tells none.
        var answer = begin(known.id, revision: compacted == nil ? revision : 0)
        answer.writeField(4, true)
        if let compacted { answer.writeField(5, compacted) }
        if !known.reason.isEmpty { answer.writeField(6, Array(known.reason.utf8)) }
        outlet.send(answer)
        toldNumber = max(toldNumber, watch)
        if !refusals.isEmpty { tellRefusals() }
    }

    func flush() {
        header = nil
        outlet.flush()
    }

    func ended(_ reason: Unavailable) {
        if hasEnded { return }
        // The replica has forgotten it.
        stream = nil
        finish(V3Error(reason))
    }

    private func begin(_ id: Int64, revision: Int64, capacity: Int = 0) -> ByteBuffer {
        var header = self.header ?? core.header(nil)
        self.header = header
        header.revision = revision
        var answer = ByteBufferAllocator().buffer(capacity: capacity + header.fieldBytes + 24)
        answer.writeHeader(header)
        answer.writeField(2, id)
        return answer
    }
}

/// An event as field 11 of `WatchResponse`, made by the first watch that needs it.
extension SharedRevisionEvent {
    fileprivate var plain: ByteBuffer {
        if let known = encoded.plain { return known }
        let made = encode(withPrevious: false)
        encoded.plain = made
        return made
    }

    fileprivate var withPrevious: ByteBuffer {
        guard event.previous != nil else { return plain }
        if let known = encoded.withPrevious { return known }
        let made = encode(withPrevious: true)
        encoded.withPrevious = made
        return made
    }

    private func encode(withPrevious: Bool) -> ByteBuffer {
        // Of a deletion only the key and its revision are told.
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
    /// Numbers of a repeated field: one, or many in one piece.
    func packed() throws(V3Error) -> [UInt64] {
        switch self {
        case .number(let value): return [value]
        case .fixed: return []
        case .bytes(let slice): return try ProtobufReader.numbers(slice)
        }
    }
}
