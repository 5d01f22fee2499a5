import DequeModule

/// Runs each update of a replica in phases, so that callbacks never run in the middle of a state change:
///
///     1. body               changes the machine and the components, and collects callbacks
///     2. deferred updates   triggered by connections during the body
///     3. callbacks          notify clients; a client that calls back starts a nested update, whose callbacks are queued last
///     4. flush              sends messages to peers
///
/// No sink, completion handler or channel is called while the machine or a component is being mutated. A write can
/// close a channel, and the close is reported synchronously; handling it during a mutation would violate exclusive
/// access and crash the process.
final class DeferredWork {
    /// The callbacks to clients, in order.
    var callbacks: [DeferredCallback] = []
    /// The timing of the request whose callback is running.
    var timing: RequestTiming?
    /// Called between phases 3 and 4.
    var onUpdate: (() -> Void)?
    private let network: any PeerNetwork
    private var isUpdating = false
    private var isRunningCallbacks = false
    /// Updates that connections triggered synchronously during the current update.
    private var updates: [() -> Void] = []
    private let timers: any ReplicaTimers
    /// Each call handles one element of a list, or returns false at its end.
    private var slicedLists = Deque<() -> Bool>()

    init(network: any PeerNetwork, timers: any ReplicaTimers) {
        self.network = network
        self.timers = timers
    }

    /// Calls `body` for each element in later updates, one `WorkSlice` at a time.
    func inSlices<Element>(_ elements: some Sequence<Element>, _ body: @escaping (Element) -> Void) {
        if slicedLists.isEmpty { scheduleSlice() }
        var rest = elements.makeIterator()
        slicedLists.append { rest.next().map(body) != nil }
    }

    /// Continues the work of `inSlices` within the current update.
    func runSlice(count: Int) {
        for _ in 0..<count {
            guard let step = slicedLists.first else { return }
            if !step() { _ = slicedLists.removeFirst() }
        }
        if !slicedLists.isEmpty { scheduleSlice() }
    }

    private func scheduleSlice() {
        timers.schedule(after: WorkSlice.pause) { [weak self] in
            self?.perform { self?.runSlice(count: WorkSlice.count) }
        }
    }

    /// Runs `body` as an update, or as part of the update in progress.
    func perform(_ body: () -> Void) {
        performWithoutFlush(body)
        guard !isUpdating else { return }
        onUpdate?()
        network.flush()
    }

    /// Runs phases 1 to 3 of an update.
    func performWithoutFlush(_ body: () -> Void) {
        guard !isUpdating else { return body() }
        isUpdating = true
        body()
        while !updates.isEmpty {
            var taken: [() -> Void] = []
            swap(&taken, &updates)
            for update in taken { update() }
        }
        isUpdating = false
        runCallbacks()
    }

    /// For calls that a connection may make synchronously in response to something that the replica does.
    func performOrDefer(_ body: @escaping () -> Void) {
        if isUpdating { updates.append(body) } else { perform(body) }
    }

    func add(_ callback: consuming DeferredCallback?) { if let callback { callbacks.append(callback) } }
    func add(contentsOf more: [DeferredCallback]) { callbacks += more }

    private func complete<Result>(_ reply: Reply<Result>) {
        timing = reply.timing
        reply.complete()
        timing = nil
    }

    private func runCallbacks() {
        guard !isRunningCallbacks, !callbacks.isEmpty else { return }
        isRunningCallbacks = true
        var batch: [DeferredCallback] = []
        while !callbacks.isEmpty {
            swap(&batch, &callbacks)
            for position in batch.indices {
                switch batch[position] {
                case .proposal(let reply): complete(reply)
                case .read(let reply): complete(reply)
                case .v3Write(let reply): complete(reply)
                case .barrier(let reply): complete(reply)
                case .admin(let reply): complete(reply)
                case .other(let body): body()
                }
            }
            batch.removeAll(keepingCapacity: batch.count < 4096)
        }
        // Reuse the array's storage.
        callbacks = batch
        isRunningCallbacks = false
    }
}
