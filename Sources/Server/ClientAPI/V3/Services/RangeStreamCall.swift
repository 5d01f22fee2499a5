import MVCC
import NIOCore
import ReplicaCore
import ReplicaRuntime

/// `KV.RangeStream`: streams a range in chunks, all at the revision of the first. A chunk is read only when the client has
/// accepted the previous one, so a range of any size needs memory for only a few chunks.
final class RangeStreamCall: RequestStream {
    private let context: ServiceContext
    private let caller: V3Caller
    private let responseStream: any ResponseStream
    private var request: RangeRequest?
    /// The key limit for the next chunk.
    private var chunkKeys: Int64 = 10
    private var isReading = false
    /// From the first chunk: the revision being read, the store's revision, and the number of keys in the whole range.
    private var first: (revision: Int64, header: Int64, count: Int64)?
    private var sentKeys: Int64 = 0
    private var hasEnded = false

    private static let maxChunkKeys: Int64 = 4096
    private static let maxChunkBytes = 4 << 20

    init(_ context: ServiceContext, _ caller: V3Caller, _ responseStream: any ResponseStream) {
        self.context = context
        self.caller = caller
        self.responseStream = responseStream
    }

    func receive(_ message: ByteBuffer) {
        guard request == nil else { return }
        do throws(V3Error) {
            let (request, isSerializable) = try KVRequests.range(message)
            try context.authorizer.checkPermissions(of: caller, to: .range(request))
            context.noteRequest(.range(request), isReadOnly: true, by: caller)
            self.request = request
            // A scan can resume after the last key only in key order.
            let isSingleChunk =
                request.isCountOnly || request.order != .none || request.range.end == .single
                || request.minModified | request.maxModified | request.minCreated | request.maxCreated != 0
            read(isSingleChunk: isSingleChunk, isSerializable: isSerializable)
        } catch {
            finish(error)
        }
    }

    func responsesBecameWritable() { readNext() }

    private func readNext() {
        if request != nil, first != nil, !isReading, !hasEnded, responseStream.isWritable {
            read(isSingleChunk: false, isSerializable: true)
        }
    }

    private func read(isSingleChunk: Bool, isSerializable: Bool) {
        guard let request else { return }
        var chunk = request
        let remaining = request.limit == 0 ? Int64.max : request.limit - sentKeys
        if !isSingleChunk { (chunk.limit, chunk.maxChunkBytes) = (min(chunkKeys, remaining), Self.maxChunkBytes) }
        isReading = true
        context.read(.range(chunk), isSerializable: isSerializable, caller) { [weak self] in
            self?.handleResult($0, isSingleChunk: isSingleChunk)
        }
    }

    private func handleResult(_ result: MVCCResult<OperationResult>, isSingleChunk: Bool) {
        isReading = false
        if hasEnded || caller.isCancelled { return }
        switch result {
        case .done(.range(let found), let revision): send(found, revision: revision, isSingleChunk: isSingleChunk)
        case .done: finish(.malformed)
        case .refused(let error, _): finish(V3Error(error))
        case .denied: finish(.permissionDenied)
        case .unavailable(let reason): finish(V3Error(reason))
        }
    }

    private func send(_ found: RangeResult, revision: Int64, isSingleChunk: Bool) {
        guard let current = request else { return }
        let first = self.first ?? (current.revision == 0 ? revision : current.revision, revision, found.count)
        self.first = first
        sentKeys += Int64(found.keyValues.count)
        caller.trace.streamedKeys = (Int(sentKeys), Int(first.count))
        let isLast = isSingleChunk || !found.hasMore || current.limit > 0 && sentKeys >= current.limit
        var chunk = ByteBuffer()
        if isLast { chunk.writeHeader(context.header(first.header)) }
        for state in found.keyValues { chunk.writeKeyValue(2, state) }
        if isLast {
            chunk.writeField(3, found.hasMore)
            chunk.writeField(4, first.count)
        }
        var message = ByteBufferAllocator().buffer(capacity: chunk.readableBytes + 8)
        message.writeMessageHead(1, bytes: chunk.readableBytes)
        message.writeImmutableBuffer(chunk)
        responseStream.send(message)
        guard !isLast, let last = found.keyValues.last else { return finish(nil) }
        responseStream.flush()
        // Adapt the chunk size towards the maximum request size.
        if chunk.readableBytes < context.limits.maxRequestBytes / 2 {
            chunkKeys = min(chunkKeys * 2, Self.maxChunkKeys)
        } else if chunk.readableBytes > context.limits.maxRequestBytes {
            chunkKeys = max(1, chunkKeys / 2)
        }
        request?.range.start = last.key + [0]
        request?.revision = first.revision
        request?.isInProgress = true
        request?.isContinuation = true
        readNext()
    }

    private func finish(_ error: V3Error?) {
        hasEnded = true
        responseStream.finish(error)
    }
}
