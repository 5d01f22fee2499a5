import NIOCore
import ReplicaHost
import Revisions

/// `KV.RangeStream`: a range in pieces, all as it was when the first was read. No piece is read before the client has taken the one before, so a
/// list of any length costs the memory of a few pieces.
final class RangeStreamCall: Inlet {
    private let core: V3Core
    private let caller: V3Caller
    private let outlet: any Outlet
    private var request: RangeRequest?
    /// Keys of the next piece.
    private var pieceMax: Int64 = 10
    private var isReading = false
    /// Of the first piece: the revision that all are of, the store's revision, the keys of the whole range.
    private var first: (revision: Int64, header: Int64, count: Int64)?
    private var sentKeys: Int64 = 0
    private var hasEnded = false

    private static let pieceKeysMax: Int64 = 4096
    private static let pieceBytesMax = 4 << 20

    init(_ core: V3Core, _ caller: V3Caller, _ outlet: any Outlet) {
        self.core = core
        self.caller = caller
        self.outlet = outlet
    }

    func receive(_ message: ByteBuffer) {
        guard request == nil else { return }
        do throws(V3Error) {
            let (request, isSerializable) = try KVRequests.range(message)
            try core.authority.checkRights(of: caller, to: .range(request))
            self.request = request
            // In another order than that of the keys there is no going on behind the last one.
            let isWhole =
                request.isCountOnly || request.order != .none || request.range.end == .single
                || request.minModified | request.maxModified | request.minCreated | request.maxCreated != 0
            read(isWhole: isWhole, isSerializable: isSerializable)
        } catch {
            finish(error)
        }
    }

    func takesMore() { readNext() }

    private func readNext() {
        if request != nil, first != nil, !isReading, !hasEnded, outlet.takesMore { read(isWhole: false, isSerializable: true) }
    }

    private func read(isWhole: Bool, isSerializable: Bool) {
        guard let request else { return }
        var piece = request
        let left = request.limit == 0 ? Int64.max : request.limit - sentKeys
        if !isWhole { (piece.limit, piece.pieceBytesMax) = (min(pieceMax, left), Self.pieceBytesMax) }
        isReading = true
        core.read(.range(piece), isSerializable: isSerializable, caller) { [weak self] in self?.take($0, isWhole: isWhole) }
    }

    private func take(_ result: RevisionResult<OperationResult>, isWhole: Bool) {
        isReading = false
        if hasEnded || caller.hasLeft { return }
        switch result {
        case .done(.range(let found), let revision): send(found, revision: revision, isWhole: isWhole)
        case .done: finish(.malformed)
        case .refused(let refusal, _): finish(V3Error(refusal))
        case .denied: finish(.permissionDenied)
        case .unavailable(let reason): finish(V3Error(reason))
        }
    }

    private func send(_ found: RangeResult, revision: Int64, isWhole: Bool) {
        guard let asked = request else { return }
        let first = self.first ?? (asked.revision == 0 ? revision : asked.revision, revision, found.count)
        self.first = first
        sentKeys += Int64(found.found.count)
        let isLast = isWhole || !found.isMore || asked.limit > 0 && sentKeys >= asked.limit
        var piece = ByteBuffer()
        if isLast { piece.writeHeader(core.header(first.header)) }
        for state in found.found { piece.writeKeyValue(2, state) }
        if isLast {
            piece.writeField(3, found.isMore)
            piece.writeField(4, first.count)
        }
        var message = ByteBufferAllocator().buffer(capacity: piece.readableBytes + 8)
        message.writeMessageHead(1, bytes: piece.readableBytes)
        message.writeImmutableBuffer(piece)
        outlet.send(message)
        guard !isLast, let last = found.found.last else { return finish(nil) }
        outlet.flush()
        // Towards pieces as large as a request may be.
        if piece.readableBytes < core.limits.requestBytesMax / 2 {
            pieceMax = min(pieceMax * 2, Self.pieceKeysMax)
        } else if piece.readableBytes > core.limits.requestBytesMax {
            pieceMax = max(1, pieceMax / 2)
        }
        request?.range.start = last.key + [0]
        request?.revision = first.revision
        request?.hasBegun = true
        request?.isLaterPiece = true
        readNext()
    }

    private func finish(_ error: V3Error?) {
        hasEnded = true
        outlet.finish(error)
    }
}
