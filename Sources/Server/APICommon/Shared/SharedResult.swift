import ReplicaRuntime

/// Computes an expensive value once for all requests that wait for it, and passes it to them in time slices. A request
/// never gets a value whose computation began before it arrived. Confined to one event loop.
package final class SharedResult<Value> {
    package typealias Computation = (@escaping (Value) -> Void) -> Void

    private var waiting: [(Value) -> Void] = []
    private var isRunning = false

    package init() {}

    /// - Parameter compute: Must be the same for all requests.
    package func get(
        on replica: (any ReplicaBackend)?, computedBy compute: @escaping Computation,
        completion: @escaping (Value) -> Void
    ) {
        waiting.append(completion)
        if !isRunning { run(compute) { body in if let replica { replica.scheduleBulkWork(body) } else { body() } } }
    }

    private func run(_ compute: @escaping Computation, schedule: @escaping (@escaping () -> Void) -> Void) {
        let completions = waiting
        waiting = []
        isRunning = !completions.isEmpty
        guard isRunning else { return }
        compute { value in
            for completion in completions { schedule { completion(value) } }
            schedule { self.run(compute, schedule: schedule) }
        }
    }
}
