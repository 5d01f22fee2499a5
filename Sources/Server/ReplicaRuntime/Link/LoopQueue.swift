import Background
import Glibc
import NIOConcurrencyHelpers
import NIOCore
import NIOPosix
import Storage

/// Carries batches to an event loop, in order and with one wake-up per burst.
///
/// The wake-up is a byte in a pipe, so that the loop serves the queue once per poll, like a socket. `execute` would not do: the
/// loop polls only when it has no task left, so producers that keep it busy would keep it from reading the peers' messages.
final class LoopQueue<Batch: Sendable>: Sendable {
    private struct State {
        var batches: [Batch] = []
        var weight = 0
    }

    private let state = NIOLockedValueBox(State())
    /// Notified when the weight falls below the limit.
    private let drained = Condition()
    private let maxWeight: Int
    private let loop: any EventLoop
    /// Both ends stay open for the life of the process.
    private let wakeUps: (read: CInt, write: CInt)

    /// - Parameter maxWeight: While this much is queued, `post` blocks.
    init(to loop: any EventLoop, maxWeight: Int = .max) throws(StorageError) {
        var ends: [CInt] = [-1, -1]
        guard pipe(&ends) == 0 else {
            throw .failed("cannot create a pipe: \(FileOperations.errorText(errno)); lower --io-threads or raise `ulimit -n`")
        }
        for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
        self.loop = loop
        self.maxWeight = maxWeight
        wakeUps = (ends[0], ends[1])
    }

    /// Calls `onWakeUp` whenever there may be batches to take. Called once, on the loop.
    func start(onWakeUp: @escaping () -> Void) {
        let reader = NIOLoopBound(WakeUpReader(onWakeUp), eventLoop: loop)
        NIOPipeBootstrap(group: loop)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture { try channel.pipeline.syncOperations.addHandler(reader.value) }
            }
            .takingOwnershipOfDescriptor(input: wakeUps.read)
            .whenFailure { fatalError("cannot watch the pipe between two event loops: \($0)") }
    }

    func post(_ batch: Batch, weight: Int = 0) {
        while true {
            let wasEmpty = state.withLockedValue { state -> Bool? in
                guard state.weight < maxWeight else { return nil }
                state.batches.append(batch)
                state.weight += weight
                return state.batches.count == 1
            }
            guard let wasEmpty else {
                drained.wait { state.withLockedValue { $0.weight < maxWeight } }
                continue
            }
            var byte: UInt8 = 0
            if wasEmpty { while write(wakeUps.write, &byte, 1) < 0, errno == EINTR {} }
            return
        }
    }

    func takeAll() -> [Batch] {
        let taken = state.withLockedValue { state in
            defer { state = State() }
            return state
        }
        if taken.weight >= maxWeight { drained.notifyAll() }
        return taken.batches
    }
}

private final class WakeUpReader: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let onWakeUp: () -> Void

    init(_ onWakeUp: @escaping () -> Void) { self.onWakeUp = onWakeUp }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) { onWakeUp() }
}
