import APICommon
import HTTPTransport
import NIOCore

/// Admits the messages of a stream that can produce them again later. It delivers or ends, and is never stale for long.
final class EventAdmission {
    private let caller: Caller
    private let responseStream: any ResponseStream
    private let loop: any EventLoop
    private var timer: Scheduled<Void>?
    /// The watch that the memory was claimed for. The events of others must not use up its turn.
    private var claimant: Int64?

    /// Several times what it takes to end the stalled calls that are in the way.
    private static let maxWait = TimeAmount.seconds(20)

    init(_ caller: Caller, _ responseStream: any ResponseStream, loop: any EventLoop) {
        self.caller = caller
        self.responseStream = responseStream
        self.loop = loop
    }

    deinit { timer?.cancel() }

    private var isWaiting: Bool { caller.account?.isWaiting(for: .response) == true }
    var isOpen: Bool { responseStream.isWritable && !isWaiting }

    /// Whether `bytes` may be sent now; `release` must follow. If not, the handler's `responsesBecameWritable` is
    /// called later.
    func admits(_ bytes: Int, of watch: Int64 = 0, orResumes handler: some RequestStream) -> Bool {
        guard isOpen else { return false }
        if bytes <= MemoryAccount.smallResponseBytes, caller.account?.hasUnsentBytes != true { return true }
        if caller.reserve(.response, bytes, orLater: handler.responsesBecameWritable) { return true }
        claimant = claimant ?? watch
        timer = timer ?? loop.assumeIsolated().scheduleTask(in: Self.maxWait) { [weak self] in self?.expire() }
        return false
    }

    func release(after watch: Int64 = 0) {
        guard claimant ?? watch == watch, !isWaiting else { return }
        claimant = nil
        timer.take()?.cancel()
        caller.account?.release(.response)
    }

    /// Memory that was granted is unused if its watch was cancelled meanwhile.
    private func expire() {
        guard isWaiting else { return release(after: claimant ?? 0) }
        caller.account?.budget.recordEviction()
        responseStream.abort(.timedOut, caller)
    }
}
