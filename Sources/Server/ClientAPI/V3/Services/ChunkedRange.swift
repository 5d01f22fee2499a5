import HTTPTransport
import MVCC
import NIOCore
import ReplicaRuntime

/// Reads and encodes a large range in chunks, all at the revision of the first chunk.
///
/// Other requests run on the apply thread and the event loop between chunks. The only memory cost is one copy of the encoded
/// response.
final class ChunkedRange {
    private let context: ServiceContext
    private let caller: V3Caller
    private let completion: UnaryCompletion
    private let originalRequest: RangeRequest
    private var body = ByteBuffer()
    private var sentKeys: Int64 = 0
    /// From the first chunk: the revision being read, the store's revision, and the number of keys in the whole range.
    private var first: (revision: Int64, header: Int64, count: Int64)?
    private var retriesLeft = 3
    /// Nil while the response fits into the first chunk.
    private var reservation: MemoryReservation?

    private static let chunkKeys: Int64 = 1000
    private static let chunkBytes = 1 << 20

    /// Returns nil if the range must be read all at once.
    init?(_ request: RangeRequest, _ context: ServiceContext, _ caller: V3Caller, _ completion: @escaping UnaryCompletion) {
        // A scan can resume after the last key only in key order.
        let isInOrder = request.order == .none || request.order == .ascending && request.target == .key
        guard request.range.end != .single, !request.isCountOnly, isInOrder, request.limit != 1,
            request.minModified | request.maxModified | request.minCreated | request.maxCreated == 0
        else { return nil }
        (self.context, self.caller, self.completion, originalRequest) = (context, caller, completion, request)
    }

    func read(isSerializable: Bool) {
        if isSerializable { return start() }
        let token = context.kv.waitForReadIndex { [self] reason in
            caller.trace.add(context.replica.takeTiming())
            if let reason { return completion(.failure(V3Error(reason))) }
            if !caller.isCancelled { start() }
        }
        context.withdraw(token, onCancelOf: caller)
    }

    private func start() {
        // The permission may have been revoked while waiting for ReadIndex or for memory.
        guard context.authorizer.mayStillRead(caller, .range(originalRequest)) else {
            return completion(.failure(.permissionDenied))
        }
        read(originalRequest)
    }

    /// - Returns: False if the memory is not available yet; the read then restarts when it is.
    private func reserveMemory(for bytes: Int) -> Bool {
        if reservation != nil { return true }
        reservation = context.reserveResponse(bytes: bytes, for: caller) { [self] reservation in
            self.reservation = reservation
            start()
        }
        return reservation != nil
    }

    private func read(_ request: RangeRequest) {
        var chunk = request
        let remaining = originalRequest.limit == 0 ? Int64.max : originalRequest.limit - sentKeys
        chunk.limit = min(Self.chunkKeys, remaining)
        chunk.maxChunkBytes = Self.chunkBytes
        context.read(.range(chunk), isSerializable: true, caller) { [self] result in
            if caller.isCancelled { return }
            switch result {
            case .done(.range(let found), let revision): handleChunk(found, revision)
            // The revision was compacted between chunks: restart at the current revision.
            case .refused(.compacted, _) where first != nil && originalRequest.revision == 0 && retriesLeft > 0:
                retriesLeft -= 1
                (first, sentKeys, body) = (nil, 0, ByteBuffer())
                read(originalRequest)
            default: completion(context.makeResponse(result) { found, header in found.encoded(header) })
            }
        }
    }

    /// Extrapolates the size of the whole response, with 6 % headroom.
    private static func estimateSize(_ bytes: Int, of sampleCount: Int64, among totalCount: Int64) -> Int {
        Int(Double(bytes) / Double(max(1, sampleCount)) * Double(totalCount) * 1.06) + 64
    }

    private func handleChunk(_ found: RangeResult, _ revision: Int64) {
        let first = self.first ?? (originalRequest.revision == 0 ? revision : originalRequest.revision, revision, found.count)
        let keys = originalRequest.limit == 0 ? first.count : min(first.count, originalRequest.limit)
        if self.first == nil {
            // Most ranges are short.
            if keys <= found.keyValues.count {
                return completion(
                    context.makeResponse(.done(.range(found), revision: revision)) { (found: OperationResult, header) in
                        found.encoded(header)
                    })
            }
            // Estimate from the first chunk, assuming that the others are similar.
            let bytes = found.keyValues.reduce(0) { $0 + ProtobufSize.message($1.encodedBytes) }
            let estimate = Self.estimateSize(bytes, of: Int64(found.keyValues.count), among: keys)
            guard reserveMemory(for: estimate) else { return }
            body.reserveCapacity(min(estimate, context.budget.maxBytes))
        }
        self.first = first
        sentKeys += Int64(found.keyValues.count)
        for state in found.keyValues { body.writeKeyValue(2, state) }
        guard body.readableBytes <= Int32.max else { return completion(.failure(.responseTooLarge)) }
        let proceed = { [self] in finishChunk(found, first, keys) }
        caller.onCancel { [weak self] in self?.reservation = nil }
        if reservation?.grow(to: body.readableBytes, resume: proceed) != false { proceed() }
    }

    private func finishChunk(_ found: RangeResult, _ first: (revision: Int64, header: Int64, count: Int64), _ keys: Int64) {
        if found.hasMore, let last = found.keyValues.last, sentKeys < keys {
            var next = originalRequest
            next.range.start = last.key + [0]
            (next.revision, next.isInProgress, next.isContinuation) = (first.revision, true, true)
            return read(next)
        }
        body.writeField(3, found.hasMore)
        body.writeField(4, first.count)
        var response = body
        body = ByteBuffer()
        response.writeHeader(context.header(first.header))
        succeed(response)
    }

    /// The connection's account takes over from the reservation.
    private func succeed(_ response: ByteBuffer) {
        reservation = nil
        completion(.success(response))
    }
}
