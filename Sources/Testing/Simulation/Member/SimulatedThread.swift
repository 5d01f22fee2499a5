import Codec
import ReplicaCore
import StorageFiles
import Workers

/// The thread of one worker. A step takes the items that have arrived, and has its effect after a simulated duration.
final class SimulatedThread<Item> {
    typealias Step = (SimulatedMember, [Item]) throws(StorageError) -> NextStep

    private let loop: SimulatedLoop
    private let file: WrittenFile?
    private let duration: ([Item]) -> UInt64
    private let step: Step
    private var inbox: [Item] = []
    private var isWoken = false
    private var isBusy = false
    /// The monotonic times at which the worker wants its next step, and of the earliest timer.
    private var deadline: MonotonicTime?
    private var timer = MonotonicTime.max
    /// The simulated time at which the running step began, if it takes any.
    private var workingSince: UInt64?
    private var lastSample: UInt64 = 0
    private var lastDuration: UInt64 = 0

    /// - Parameters:
    ///   - file: A step that takes time hangs with this file.
    ///   - duration: The microseconds that a step takes.
    init(
        _ loop: SimulatedLoop, writing file: WrittenFile?, duration: @escaping ([Item]) -> UInt64, step: @escaping Step
    ) {
        self.loop = loop
        self.file = file
        self.duration = duration
        self.step = step
    }

    func submit(_ item: Item) {
        inbox.append(item)
        wake()
    }

    func wake() {
        guard !exchange(&isWoken, with: true), !isBusy else { return }
        // The other items of this tick join the step.
        loop.execute { [self] in begin() }
    }

    func sampleDisk() -> DiskSample {
        defer { lastSample = loop.world.now }
        let isBlocked = workingSince ?? .max < lastSample && loop.world.settings.plantedBug != .unnoticedHang
        return DiskSample(isBlocked: isBlocked, lastSyncNanoseconds: Int64(lastDuration) * 1000)
    }

    private func begin() {
        isWoken = false
        isBusy = true
        deadline = nil
        let items = exchange(&inbox, with: [])
        let microseconds = duration(items)
        if microseconds > 0 { workingSince = loop.world.now }
        finish(items, after: microseconds)
    }

    private func finish(_ items: [Item], after microseconds: UInt64) {
        loop.run(after: microseconds) { [self] (member) throws(StorageError) in
            if let start = workingSince {
                if let file, loop.host.hungFiles.contains(file) { return finish(items, after: 100_000) }
                lastDuration = loop.world.now - start
            }
            guard case .wait(let next) = try step(member, items) else { return }
            workingSince = nil
            isBusy = false
            deadline = next
            if isWoken { begin() } else { setTimer() }
        }
    }

    /// Most steps only postpone the deadline, so an earlier timer is kept.
    private func setTimer() {
        guard let due = deadline, due < timer else { return }
        timer = due
        _ = loop.schedule(after: due - loop.monotonic) { [self] in
            guard timer == due else { return }
            timer = .max
            if deadline ?? .max <= loop.monotonic { wake() } else { setTimer() }
        }
    }
}
