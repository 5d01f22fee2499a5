import APICommon
import Background
import Codec
import Crypto
import EtcdProto
import NIOCore
import ReplicaCore
import ReplicaRuntime
import Synchronization

/// `Maintenance.Snapshot`: streams a hot backup in chunks, followed by the SHA-256 of all data, as etcd does. A
/// chunk is read and hashed on the thread pool while the previous one is sent, but only as fast as the client takes them.
final class SnapshotCall: RequestStream {
    private let context: ServiceContext
    private let caller: Caller
    private let responseStream: any ResponseStream
    private var token: RequestToken?
    private var copy: BackupCopy?
    /// The backup, or its conversion.
    private var source: CopySource?
    private var sentBytes: UInt64 = 0
    private var digest = SHA256()
    private var isStarted = false
    /// Whether another thread uses the backup. Its completion then cleans up after a cancellation.
    private var isReading = false
    private let cancellation = Cancellation()
    private var pace = TransferPace()
    private var task: RepeatedTask?

    private final class Cancellation: Sendable {
        let isCancelled = Atomic(false)
    }

    private struct Chunk {
        let message: ByteBuffer
        /// The offset after the chunk, and the digest of all bytes before that.
        let end: UInt64
        let digest: SHA256
    }

    private struct ResponseEncoder {
        let storageVersion: String?
        let mayBeStale: Bool

        func encode(_ blob: [UInt8], remaining: UInt64) -> ByteBuffer {
            var message = ByteBufferAllocator().buffer(capacity: blob.count + 48)
            message.writeField(Field.SnapshotResponse.remainingBytes, remaining)
            message.writeMessageHead(Field.SnapshotResponse.blob, bytes: blob.count)
            message.writeBytes(blob)
            if let storageVersion { message.writeField(Field.SnapshotResponse.version, Array(storageVersion.utf8)) }
            if mayBeStale { message.writeBytes(Etcdserverpb_SnapshotResponse.staleMark) }
            return message
        }
    }

    static let accessRule = AccessRule.root(.local)
    private static let chunkBytes = 256 << 10

    init(_ context: ServiceContext, _ caller: Caller, _ responseStream: any ResponseStream) {
        self.context = context
        self.caller = caller
        self.responseStream = responseStream
    }

    func receive(_ message: ByteBuffer) {
        if isStarted { return }
        isStarted = true
        // Register first: the backup may complete immediately, and a handler set after the call has ended is never
        // cleared.
        caller.onCancel { [self] in
            if let token { context.replica.withdraw(token) }
            cancellation.isCancelled.store(true, ordering: .relaxed)
            if !isReading { end() }
        }
        if caller.isCancelled { return }
        token = context.replica.backup { [self] result in
            switch result {
            case .failure(let reason): responseStream.finish(V3Error(reason))
            case .success(let copy): begin(copy)
            }
        }
    }

    /// An empty body is a request without fields.
    func inputEnded() { receive(ByteBuffer()) }

    func responsesBecameWritable() { sendNext() }

    private func begin(_ copy: BackupCopy) {
        if caller.isCancelled { return copy.done() }
        // The copy may contain entries applied since the call was admitted.
        guard context.gate.stillAllows(caller, Self.accessRule) else {
            copy.done()
            return responseStream.finish(V3Error.permissionDenied.untranslated)
        }
        self.copy = copy
        copy.source.logDownload(by: caller.client, through: "Maintenance.Snapshot")
        if let format = context.settings.snapshotFormat { return convert(copy.source, to: format) }
        source = copy.source
        startSending()
    }

    /// No other backup starts until this one is done, so there is at most one conversion.
    private func convert(_ backup: CopySource, to format: any SnapshotFormat) {
        isReading = true
        BackgroundPool.copies.run(on: context.loop) { [cancellation] in
            try format.convert(backup) { cancellation.isCancelled.load(ordering: .relaxed) }
        } completion: { [self] result in
            isReading = false
            if case .success(let converted) = result { source = converted }
            if caller.isCancelled { return end() }
            switch result {
            case .success: startSending()
            case .failure(let error): fail("snapshot failed: \(error)")
            }
        }
    }

    private func startSending() {
        let call = NIOLoopBound(self, eventLoop: context.loop)
        task = context.loop.scheduleRepeatedTask(initialDelay: .seconds(1), delay: .seconds(1)) { _ in
            call.value.evictIfSlow()
        }
        sendNext()
    }

    private func sendNext() {
        guard let source, !isReading, responseStream.isWritable else { return }
        if sentBytes < source.size { readNext() } else { sendDigest() }
    }

    private func readNext() {
        guard let source, sentBytes < source.size, responseStream.isWritable else { return }
        isReading = true
        let offset = sentBytes
        let digest = digest
        let length = Int(min(UInt64(Self.chunkBytes), source.size - sentBytes))
        let encoder = encoder
        let remaining = source.size - offset - UInt64(length)
        BackgroundPool.member.run(on: context.loop) { () throws -> Chunk in
            let bytes = try source.read(offset, length)
            var digest = digest
            bytes.withUnsafeBytes { digest.update(bufferPointer: $0) }
            return Chunk(
                message: encoder.encode(bytes, remaining: remaining), end: offset + UInt64(length), digest: digest)
        } completion: { result in
            self.handleChunk(result)
        }
    }

    /// Ends the call if the client is too slow while others wait for a backup.
    private func evictIfSlow() {
        guard pace.isTooSlow(sentBytes), let copy, copy.hasWaiter() else { return }
        if !isReading { end() }
        responseStream.finish(.tooManyRequests)
        // A chunk that is being read is discarded, and its completion cleans up.
        caller.cancel()
    }

    private func handleChunk(_ result: Result<Chunk, any Error>) {
        isReading = false
        if caller.isCancelled { return end() }
        let chunk: Chunk
        do { chunk = try result.get() } catch { return fail("cannot read the snapshot: \(error)") }
        digest = chunk.digest
        sentBytes = chunk.end
        // Before this chunk makes the stream unwritable.
        readNext()
        responseStream.send(chunk.message)
        responseStream.flush()
        sendNext()
    }

    private func sendDigest() {
        responseStream.send(encoder.encode(Array(digest.finalize()), remaining: 0))
        end()
        responseStream.finish(nil)
    }

    private var encoder: ResponseEncoder {
        ResponseEncoder(storageVersion: context.version.storage, mayBeStale: copy?.mayBeStale == true)
    }

    private func fail(_ reason: String) {
        end()
        responseStream.finish(V3Error(.internal, reason))
    }

    private func end() {
        task.take()?.cancel()
        if let source = source.take() { BackgroundPool.member.submit(run: source.close) }
        copy.take()?.done()
    }
}

/// A format in which the Snapshot call sends a backup, other than etclite's own.
package protocol SnapshotFormat: Sendable {
    /// Converts a backup. Blocks, and so runs on a thread of its own. The caller closes the result.
    func convert(_ backup: CopySource, isCancelled: @Sendable () -> Bool) throws -> CopySource
}
