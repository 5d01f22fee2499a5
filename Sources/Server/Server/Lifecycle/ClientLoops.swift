import APICommon
import Background
import ClientAPI
import GRPCTransport
import HTTPTransport
import Logging
import NIOCore
import NIOPosix
import Platform
import Proxy
import ReplicaRuntime
import StorageFiles
import V3API

/// The connection loops, which serve the clients. See docs/architecture/threads.md.
struct ClientLoops: Sendable {
    /// One loop's own objects. Confined to that loop.
    final class Part {
        let loop: any EventLoop
        let router: ClientRouter
        let budget: MemoryBudget
        var listeners: [Listener] = []
        /// Shares the client port with HTTP.
        var grpcServer: GRPCServer?
        /// Serves all requests if the process is a v2 proxy.
        var forwarder: ProxyHandler?
        /// Nil until the replica exists.
        fileprivate(set) var proxy: ReplicaProxy?

        fileprivate init(loop: any EventLoop, router: ClientRouter, budget: MemoryBudget) {
            self.loop = loop
            self.router = router
            self.budget = budget
        }

        fileprivate func setOutOfService(_ isOut: Bool) {
            router.setOutOfService(isOut)
            for listener in listeners where isOut && !listener.limits.isMetricsPort { listener.drainKeptConnections() }
        }
    }

    let group: MultiThreadedEventLoopGroup
    let parts: [NIOLoopBound<Part>]
    private let replicaLoop: any EventLoop
    private let isAttached: NIOLoopBoundBox<Bool>

    /// The descriptors of one connection loop: three of SwiftNIO's, and a pipe in each direction at most.
    static let descriptorsPerLoop = 7

    /// Blocks until the loops are ready.
    ///
    /// - Parameter count: The number of connection loops.
    init(count: Int, replicaLoop: any EventLoop, api: ClientAPIConfiguration, memory: MemoryPlan) throws {
        let budget = MemoryBudget(
            maxBytes: memory.clientBytes, baseBytes: memory.baseClientBytes, maxResponseBytes: memory.responseBytes)
        let shared = SharedClientState(loopCount: count, maxJSONCalls: api.v3.maxJSONCalls)
        let handlers = PrometheusHandlers(loopCount: count)
        group = MultiThreadedEventLoopGroup(numberOfThreads: count, metricsDelegate: api.loopTurns)
        parts = try group.makeIterator().enumerated().map { number, loop in
            try loop.submit {
                WorkerThread.nameCurrentThread("io-\(number)")
                WorkerThread.reportStackOverflows()
                api.loopTurns.measureCurrentLoop(as: "connection-\(number)")
                let router = ClientRouter(configuration: api, loop: loop, shared: shared, handlers: handlers)
                let part = Part(loop: loop, router: router, budget: budget)
                if number == 0 { Self.monitorMemory(on: part) }
                return NIOLoopBound(part, eventLoop: loop)
            }.wait()
        }
        self.replicaLoop = replicaLoop
        isAttached = .makeBoxSendingValue(false, eventLoop: replicaLoop)
    }

    /// Ticks the budget for as long as the process runs, and logs once a minute that calls wait.
    private static func monitorMemory(on part: Part) {
        let budget = part.budget
        let loop = part.loop
        var nextReport = NIODeadline.distantPast
        _ = loop.repeatTask(every: .seconds(1)) {
            var isOpenToAll = false
            part.proxy?.withLatestView { isOpenToAll = part.router.hasUsers == false }
            guard budget.tick(on: loop, isOpenToAll: isOpenToAll), loop.now >= nextReport else { return }
            nextReport = loop.now + .minutes(1)
            Logger(label: "etcdserver").warning(
                """
                requests are waiting for client memory (\(budget.usedBytes >> 20) of \(budget.maxBytes >> 20) MiB in use); \
                look for clients that read slowly, or set --memory-budget above \(2 * budget.maxBytes)
                """)
        }
    }

    /// Runs `body` on each loop. The future completes on the replica's loop.
    @discardableResult
    func onEach(_ body: @escaping @Sendable (Part) -> Void) -> EventLoopFuture<Void> {
        let runs = parts.map { part in part.eventLoop.submit { body(part.value) } }
        return EventLoopFuture.andAllComplete(runs, on: replicaLoop)
    }

    /// Lets the probes report the state of a replica that may not be ready yet. Called on the replica's loop, any
    /// number of times.
    func attach(_ service: ReplicaService) throws(StorageError) {
        if isAttached.value { return }
        isAttached.value = true
        for part in parts {
            let link = try service.link(to: part.eventLoop)
            part.eventLoop.execute {
                let proxy = ReplicaProxy(link)
                part.value.proxy = proxy
                part.value.router.attach(proxy)
                proxy.onServiceChange = part.value.setOutOfService
                part.value.setOutOfService(proxy.status.isOutOfService)
                for listener in part.value.listeners { listener.aroundInput = { proxy.withLatestView($0) } }
            }
        }
    }

    /// Called on the replica's loop.
    func startServing(_ service: ReplicaService) throws(StorageError) -> EventLoopFuture<Void> {
        try attach(service)
        // The requests that have waited must see the members and users with which the replica has caught up.
        service.publishView()
        return onEach { [first = parts[0].eventLoop] part in
            guard let proxy = part.proxy else { preconditionFailure("a loop serves clients before it is linked") }
            proxy.withLatestView { part.router.startServing(proxy, compacts: part.loop === first) }
        }
    }

    /// Stops accepting connections and calls.
    @discardableResult
    func drain() -> EventLoopFuture<Void> {
        onEach { part in
            for listener in part.listeners { listener.drain() }
            part.grpcServer?.drain()
            part.forwarder?.close()
        }
    }

    /// Completes when the responses that the replica has posted so far have been passed to their sockets.
    func flush() -> EventLoopFuture<Void> {
        // Connections write in a task that the delivery submits, and the second round runs after it.
        onEach { $0.proxy?.deliverReplies() }.flatMap { onEach { _ in } }
    }

    func close() -> EventLoopFuture<Void> {
        onEach { part in
            part.grpcServer?.close()
            for listener in part.listeners { listener.close() }
        }
    }
}
