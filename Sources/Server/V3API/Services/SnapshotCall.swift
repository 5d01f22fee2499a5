import APICommon
import Background
import Codec
import Crypto
import EtcdProto
import NIOCore
import ReplicaCore
import ReplicaRuntime
import Synchronization

/// `Maintenance.Snapshot`: streams a hot backup in chunks, followed by the SHA-256 of all data, as etcd does. Each
/// chunk is read on the thread pool after the client has accepted the previous one.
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
        guard sentBytes < source.size else { return sendDigest() }
        isReading = true
        let offset = sentBytes
        let digest = digest
        let length = Int(min(UInt64(Self.chunkBytes), source.size - sentBytes))
        BackgroundPool.member.run(on: context.loop) { () throws -> (chunk: ByteBuffer, digest: SHA256) in
            let chunk = ByteBuffer(bytes: try source.read(offset, length))
            var digest = digest
            chunk.withUnsafeReadableBytes { digest.update(bufferPointer: $0) }
            return (chunk, digest)
        } completion: { result in
            self.handleChunk(result, of: source.size)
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

    private func handleChunk(_ result: Result<(chunk: ByteBuffer, digest: SHA256), any Error>, of size: UInt64) {
        isReading = false
        if caller.isCancelled { return end() }
        let read: (chunk: ByteBuffer, digest: SHA256)
        do { read = try result.get() } catch { return fail("cannot read the snapshot: \(error)") }
        digest = read.digest
        sentBytes += UInt64(read.chunk.readableBytes)
        send(read.chunk, remaining: size - min(size, sentBytes))
        responseStream.flush()
        sendNext()
    }

    private func sendDigest() {
        send(ByteBuffer(bytes: digest.finalize()), remaining: 0)
        end()
        responseStream.finish(nil)
    }

    private func send(_ blob: ByteBuffer, remaining: UInt64) {
        var message = ByteBufferAllocator().buffer(capacity: blob.readableBytes + 48)
        message.writeField(2, remaining)
        message.writeMessageHead(3, bytes: blob.readableBytes)
        message.writeImmutableBuffer(blob)
        if let storage = context.version.storage { message.writeField(4, Array(storage.utf8)) }
        if copy?.mayBeStale == true { message.writeBytes(Etcdserverpb_SnapshotResponse.staleMark) }
        responseStream.send(message)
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
