import Codec
import Raft
import ReplicaCore

/// The event loop of one process, with its clocks and the mailbox through which the threads report.
final class SimulatedLoop: ReplicaTimers {
    /// A flag that stands for a timer or a running operation.
    final class Handle: Cancellable {
        private(set) var isCancelled = false

        func cancel() { isCancelled = true }
    }

    let process: MemberProcess
    unowned let world: World
    let host: SimulatedHost
    var random: SimulatedRandom
    private var endOfTick: [() -> Void] = []
    private var mailbox: [LoopMessage] = []
    /// The nanoseconds that the clock advances per simulated microsecond.
    private let speed: UInt64

    init(_ process: MemberProcess, world: World, random: SimulatedRandom) {
        self.process = process
        self.world = world
        self.random = random
        host = world.hosts[world.hostIndex(of: process.member)]
        speed = host.clockSpeed * (world.settings.plantedBug == .fastClock ? 2 : 1)
    }

    var id: MemberID { process.member }

    var monotonic: MonotonicTime { MonotonicTime(Int64(host.clockStart * 1_000_000 + world.now * speed)) }
    var bootTime: Int64 { monotonic.nanoseconds }
    var systemTime: Int64 { World.wallClockStart + Int64(world.now) * 1000 + host.wallClockOffset }

    func execute(_ body: @escaping () -> Void) { endOfTick.append(body) }

    func schedule(after nanoseconds: Int64, _ body: @escaping () -> Void) -> any Cancellable {
        let handle = Handle()
        run(after: (UInt64(max(0, nanoseconds)) + speed - 1) / speed) { _ in if !handle.isCancelled { body() } }
        return handle
    }

    /// Schedules a step of this process.
    func run(after microseconds: UInt64, _ body: @escaping MemberStep) {
        world.schedule(after: microseconds, .step(process, body))
    }

    /// Passes a message from a thread to the replica. Messages keep their order, but other events may overtake them.
    func post(_ message: LoopMessage) {
        mailbox.append(message)
        guard mailbox.count == 1 else { return }
        let delay = random.happens(2) && !world.isQuiet ? random.below(UInt64(20_000)) : random.below(UInt64(50))
        run(after: delay) { [self] member in
            let messages = mailbox
            mailbox = []
            member.replica.receive(messages)
        }
    }

    /// Runs the tasks that wait for the end of the tick.
    func endTick() {
        while !endOfTick.isEmpty { endOfTick.removeFirst()() }
    }

    /// Drops the tasks of a process that has ended. They refer to the replica, which refers to this loop.
    func stop() { endOfTick = [] }
}
