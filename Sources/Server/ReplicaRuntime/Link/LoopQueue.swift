import Background
import DequeModule
import Glibc
import NIOConcurrencyHelpers
import NIOCore
import NIOPosix
import StorageFiles

/// Carries batches to an event loop, in order and with one wake-up per burst.
///
/// The wake-up is a byte in a pipe, so that the loop serves the queue once per poll, like a socket. `execute` would not
/// do: the loop polls only when it has no task left, so producers that keep it busy would keep it from reading the
/// peers' messages.
final class LoopQueue<Batch: Sendable>: Sendable {
    private struct State {
        var batches = Deque<(batch: Batch, weight: Int)>()
        var weight = 0
        /// Whether the pipe holds a byte or the loop is handling one.
        var isAwake = false
    }

    private let state = NIOLockedValueBox(State())
    /// Notified when the weight falls below the limit.
    private let drained = Condition()
    private let maxWeight: Int
    private let loop: any EventLoop
    /// The loop closes the end that it reads.
    private let wakeUps: (read: CInt, write: CInt)

    /// - Parameter maxWeight: While this much is queued, `post` blocks.
    init(to loop: any EventLoop, maxWeight: Int = .max) throws(StorageError) {
        var ends: [CInt] = [-1, -1]
        guard pipe(&ends) == 0 else {
            throw .failed(
                "cannot create a pipe: \(FileOperations.errorText(errno)); lower --io-threads or raise `ulimit -n`")
        }
        for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
        self.loop = loop
        self.maxWeight = maxWeight
        wakeUps = (ends[0], ends[1])
    }

    deinit { close(wakeUps.write) }

    /// Calls `onWakeUp` once in each turn of the loop while batches are queued, or while it returns true because it has
    /// work left. Called once, on the loop.
    func start(onWakeUp: @escaping () -> Bool) {
        let handler = WakeUpReader { [weak self] in
            let hasWork = onWakeUp()
            self?.update { state in
                state.isAwake = false
                return hasWork || !state.batches.isEmpty
            }
        }
        let reader = NIOLoopBound(handler, eventLoop: loop)
        NIOPipeBootstrap(group: loop)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture { try channel.pipeline.syncOperations.addHandler(reader.value) }
            }
            .takingOwnershipOfDescriptor(input: wakeUps.read)
            .whenFailure { fatalError("cannot watch the pipe between two event loops: \($0)") }
    }

    func post(_ batch: Batch, weight: Int = 0) {
        if isFull { drained.wait { !isFull } }
        update { state in
            state.batches.append((batch, weight))
            state.weight += weight
            return true
        }
    }

    func wake() { update { _ in true } }

    func take() -> Batch? {
        let (batch, hasDrained) = state.withLockedValue { state -> (Batch?, Bool) in
            guard let (batch, weight) = state.batches.popFirst() else { return (nil, false) }
            state.weight -= weight
            return (batch, state.weight < maxWeight && state.weight + weight >= maxWeight)
        }
        if hasDrained { drained.notifyAll() }
        return batch
    }

    private var isFull: Bool { maxWeight < .max && state.withLockedValue { $0.weight >= maxWeight } }

    /// - Parameter change: Returns whether the loop must wake up.
    private func update(_ change: (inout State) -> Bool) {
        let mustWake = state.withLockedValue { state in
            guard change(&state), !state.isAwake else { return false }
            state.isAwake = true
            return true
        }
        var byte: UInt8 = 0
        if mustWake { while write(wakeUps.write, &byte, 1) < 0, errno == EINTR {} }
    }
}

/// The time for which a loop works on one queue before it polls its sockets again.
struct TimeSlice {
    static let standard = TimeAmount.milliseconds(2)

    private let end: NIODeadline

    init(_ length: TimeAmount = standard) { end = .now() + length }

    var isOver: Bool { .now() >= end }
}

private final class WakeUpReader: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let onWakeUp: () -> Void

    init(_ onWakeUp: @escaping () -> Void) { self.onWakeUp = onWakeUp }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) { onWakeUp() }
}
