import HTTPTransport
import NIOCore
import ReplicaHost
import Revisions

/// A range of many keys, read and encoded a piece at a time, all as it was at the first one: however long it is, everybody else has a turn on the
/// apply thread and on the loop between two pieces. What it costs is the memory of the answer, once, in its final form. While nothing in the range
/// changes, the answer is kept for the next one who asks.
final class LongRange {
    private let core: V3Core
    private let caller: V3Caller
    private let answer: UnaryAnswer
    private let asked: RangeRequest
    private var body = ByteBuffer()
    private var sentKeys: Int64 = 0
    /// Of the first piece: the revision that all are of, the store's, and the keys of the whole range.
    private var first: (revision: Int64, header: Int64, count: Int64)?
    private var triesLeft = 3
    /// Nil while all of it is in its first piece.
    private var place: MemoryReservation?

    private static let pieceKeys: Int64 = 1000
    private static let pieceBytes = 1 << 20
    private static let keptKeysMin = 100

    /// Nil: it is read at one go.
    init?(_ request: RangeRequest, _ core: V3Core, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        // In another order than that of the keys there is no going on behind the last one.
        let isInOrder = request.order == .none || request.order == .ascending && request.target == .key
        guard request.range.end != .single, !request.isCountOnly, isInOrder, request.limit != 1,
            request.minModified | request.maxModified | request.minCreated | request.maxCreated == 0
        else { return nil }
        (self.core, self.caller, self.answer, asked) = (core, caller, answer, request)
    }

    func read(isSerializable: Bool) {
        if isSerializable { return readOrRemember() }
        let token = core.revisions.catchUp { [self] reason in
            if let reason { return answer(.failure(V3Error(reason))) }
            if !caller.hasLeft { readOrRemember() }
        }
        core.withdraw(token, whenLeft: caller)
    }

    private func readOrRemember() {
        // A majority's word takes time, and so does waiting for a turn: a right may end meanwhile.
        guard core.authority.mayStillRead(caller, .range(asked)) else { return answer(.failure(.permissionDenied)) }
        guard var known = core.revisions.keptAnswer(to: asked) else { return read(asked) }
        guard known.readableBytes <= Self.pieceBytes || takePlace(for: known.readableBytes) else { return }
        known.writeHeader(core.header)
        succeed(known)
    }

    /// - Returns: false: it begins anew when there is one.
    private func takePlace(for bytes: Int) -> Bool {
        if place != nil { return true }
        let isWanted = { [caller] in !caller.hasLeft }
        place = core.budget.reserve(bytes, for: .forResponse(bytes: bytes), isWanted: isWanted) { [self] place in
            guard let place else { return answer(.failure(.tooManyRequests)) }
            self.place = place
            readOrRemember()
        }
        return place != nil
    }

    private func read(_ request: RangeRequest) {
        var piece = request
        let left = asked.limit == 0 ? Int64.max : asked.limit - sentKeys
        piece.limit = min(Self.pieceKeys, left)
        piece.pieceBytesMax = Self.pieceBytes
        core.read(.range(piece), isSerializable: true, caller) { [self] result in
            if caller.hasLeft { return }
            switch result {
            case .done(.range(let found), let revision): take(found, revision)
            // Compacted between two pieces: all of it once more, as it is now.
            case .refused(.compacted, _) where first != nil && asked.revision == 0 && triesLeft > 0:
                triesLeft -= 1
                (first, sentKeys, body) = (nil, 0, ByteBuffer())
                read(asked)
            default: answer(core.answer(result) { found, header in found.encoded(header) })
            }
        }
    }

    /// A guess, with a little to spare.
    private static func whole(_ bytes: Int, of some: Int64, among all: Int64) -> Int { Int(Double(bytes) / Double(max(1, some)) * Double(all) * 1.06) + 64 }

    /// The first pieces were shorter than the others: as if it came only now.
    private func beginAnew(bytes: Int) {
        (first, sentKeys, body, place) = (nil, 0, ByteBuffer(), nil)
        if takePlace(for: bytes) { readOrRemember() }
    }

    private func take(_ found: RangeResult, _ revision: Int64) {
        let first = self.first ?? (asked.revision == 0 ? revision : asked.revision, revision, found.count)
        let keys = asked.limit == 0 ? first.count : min(first.count, asked.limit)
        if self.first == nil {
            // Most ranges are short.
            if keys <= found.found.count, found.found.count < Self.keptKeysMin {
                return answer(core.answer(.done(.range(found), revision: revision)) { (found: OperationResult, header) in found.encoded(header) })
            }
            // A guess from the first piece, as the others will be of its kind.
            let bytes = found.found.reduce(0) { $0 + ProtobufSize.message($1.encodedBytes) }
            let whole = Self.whole(bytes, of: Int64(found.found.count), among: keys)
            guard keys <= found.found.count || takePlace(for: whole) else { return }
            body.reserveCapacity(min(whole, core.budget.maxBytes))
        }
        self.first = first
        sentKeys += Int64(found.found.count)
        for state in found.found { body.writeKeyValue(2, state) }
        guard body.readableBytes <= Int32.max else { return answer(.failure(.answerTooLarge)) }
        if place?.grow(to: body.readableBytes) == false { return beginAnew(bytes: Self.whole(body.readableBytes, of: sentKeys, among: keys)) }
        if found.isMore, let last = found.found.last, sentKeys < keys {
            var next = asked
            next.range.start = last.key + [0]
            (next.revision, next.hasBegun, next.isLaterPiece) = (first.revision, true, true)
            return read(next)
        }
        body.writeField(3, found.isMore)
        body.writeField(4, first.count)
        core.revisions.keep(body, to: asked, revision: first.revision)
        // Not copied unless it is kept.
        var whole = body
        body = ByteBuffer()
        whole.writeHeader(core.header(first.header))
        succeed(whole)
    }

    /// The connection's account takes over from the reservation.
    private func succeed(_ response: ByteBuffer) {
        place = nil
        answer(.success(response))
    }
}
