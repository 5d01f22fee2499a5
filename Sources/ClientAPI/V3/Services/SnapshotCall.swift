import Crypto
import NIOCore
import NIOPosix
import ReplicaHost

#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#endif

/// `Maintenance.Snapshot`: a hot backup in pieces, and the SHA-256 of all of it as the last one (spec v3.md §6). A piece is read when the
/// client has taken the one before, on a thread that may wait for the disk.
final class SnapshotCall: Inlet {
    private let core: V3Core
    private let caller: V3Caller
    private let outlet: any Outlet
    private var token: RequestToken?
    private var copy: BackupCopy?
    private var descriptor: Int32 = -1
    private var sentBytes: UInt64 = 0
    private var digest = SHA256()
    private var hasBegun = false
    private var isReading = false
    private var pace = TransferPace()
    private var task: RepeatedTask?

    static let accessRule = AccessRule.root(.local)
    private static let pieceBytes = 64 << 10

    init(_ core: V3Core, _ caller: V3Caller, _ outlet: any Outlet) {
        self.core = core
        self.caller = caller
        self.outlet = outlet
    }

    func receive(_ message: ByteBuffer) {
        if hasBegun { return }
        hasBegun = true
        // Before asking: the answer may come at once, and what is set after the end nobody takes back.
        caller.whenLeft { [self] in
            if let token { core.replica.withdraw(token) }
            if !isReading { end() }
        }
        if caller.hasLeft { return }
        token = core.replica.backup { [self] result in
            switch result {
            case .failure(let reason): outlet.finish(V3Error(reason))
            case .success(let copy): begin(copy)
            }
        }
    }

    func takesMore() { sendNext() }

    private func begin(_ copy: BackupCopy) {
        if caller.hasLeft { return copy.done() }
        // The copy may contain entries applied since the call was admitted.
        guard core.gate.stillAllows(caller, Self.accessRule) else {
            copy.done()
            return outlet.finish(V3Error.permissionDenied.withoutTranslation)
        }
        self.copy = copy
        descriptor = open(copy.path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return fail("cannot open the snapshot: errno \(errno)") }
        let call = NIOLoopBound(self, eventLoop: core.loop)
        task = core.loop.scheduleRepeatedTask(initialDelay: .seconds(1), delay: .seconds(1)) { _ in call.value.makePlace() }
        sendNext()
    }

    private func sendNext() {
        guard let copy, !isReading, outlet.takesMore else { return }
        guard sentBytes < copy.size else { return sendDigest() }
        isReading = true
        let call = NIOLoopBound(self, eventLoop: core.loop)
        let (descriptor, offset, digest) = (descriptor, sentBytes, digest)
        let length = Int(min(UInt64(Self.pieceBytes), copy.size - sentBytes))
        NIOThreadPool.singleton.runIfActive(eventLoop: core.loop) {
            var piece = ByteBufferAllocator().buffer(capacity: length)
            piece.writeWithUnsafeMutableBytes(minimumWritableBytes: length) { bytes in
                max(0, pread(descriptor, bytes.baseAddress, length, off_t(offset)))
            }
            var digest = digest
            piece.withUnsafeReadableBytes { digest.update(bufferPointer: $0) }
            return (piece, digest)
        }.whenComplete { result in
            // A pool that has ended reads nothing.
            call.value.take(try? result.get())
        }
    }

    /// Others wait for a backup until this one is done with.
    private func makePlace() {
        guard pace.isTooSlow(sentBytes), let copy, copy.isPlaceWanted() else { return }
        if !isReading { end() }
        outlet.finish(.tooManyRequests)
        // A piece that is being read is thrown away, and then it is the end.
        caller.leave()
    }

    private func take(_ read: (piece: ByteBuffer, digest: SHA256)?) {
        isReading = false
        if caller.hasLeft { return end() }
        guard let copy, let read, read.piece.readableBytes > 0 else { return fail("the snapshot cannot be read") }
        digest = read.digest
        sentBytes += UInt64(read.piece.readableBytes)
        send(read.piece, left: copy.size - min(copy.size, sentBytes))
        outlet.flush()
        sendNext()
    }

    private func sendDigest() {
        send(ByteBuffer(bytes: digest.finalize()), left: 0)
        end()
        outlet.finish(nil)
    }

    private func send(_ blob: ByteBuffer, left: UInt64) {
        var message = ByteBufferAllocator().buffer(capacity: blob.readableBytes + 24)
        message.writeField(2, left)
        message.writeMessageHead(3, bytes: blob.readableBytes)
        message.writeImmutableBuffer(blob)
        outlet.send(message)
    }

    private func fail(_ reason: String) {
        end()
        outlet.finish(V3Error(.internal, reason))
    }

    private func end() {
        task?.cancel()
        task = nil
        if descriptor >= 0 { close(descriptor) }
        descriptor = -1
        copy?.done()
        copy = nil
    }
}
