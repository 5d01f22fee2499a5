import Glibc

/// A queue with one consumer thread, which takes all queued items at once. Batches therefore grow with the consumer's latency,
/// without a timer or tuning.
///
/// The queue is unbounded, because the event loop must not block. The producers bound each instance:
///
///     log      proposals: `ProposalTracker`, `ApplyPipeline.bytesUnwritten`; replicated entries: the leader's in-flight limit
///     apply    entries: `ApplyWorker.isBacklogged`, checked by the loop; reads and watches: their components
///     flush    one write buffer at a time
///     fetch    one append per member
///
/// `@unchecked Sendable`: `items` and `isWoken` are accessed only while the mutex of `changed` is held.
final class Inbox<Item>: @unchecked Sendable {
    private let changed = Condition()
    private var items: [Item] = []
    private var isWoken = false

    var count: Int { changed.withLock { items.count } }

    func submit(_ item: sending Item) { changed.notifyAll { items.append(item) } }

    /// Wakes the consumer without an item.
    func wake() { changed.notifyAll { isWoken = true } }

    /// Returns all queued items. Blocks until there is an item, `wake` is called or the timeout expires.
    func takeAll(timeoutMilliseconds: Int? = nil) -> [Item] {
        var taken: [Item] = []
        changed.wait(deadline: timeoutMilliseconds.map { WallClock.monotonic + Int64($0) * 1_000_000 }) {
            !items.isEmpty || isWoken
        }
        changed.withLock {
            isWoken = false
            swap(&taken, &items)
        }
        return taken
    }
}

/// A dedicated thread for blocking work: an fsync must block neither an event loop nor a thread of the Swift concurrency pool.
package final class WorkerThread: Sendable {
    private let handle: pthread_t

    private final class Body {
        let run: () -> Void
        init(_ run: @escaping () -> Void) { self.run = run }
    }

    /// `name` shows in `top -H`; at most 15 bytes.
    package init(name: String, _ run: @escaping @Sendable () -> Void) {
        guard let handle = Self.start(name: name, run) else {
            // These callers have no fallback, and would wait forever for the work. Acknowledged writes are already durable.
            fatalError("cannot start the thread \(name); raise the limit on threads (ulimit -u, TasksMax or pids.max)")
        }
        self.handle = handle
    }

    /// Returns false if the system allows no further thread.
    static func startDetached(name: String, _ run: @escaping @Sendable () -> Void) -> Bool {
        guard let handle = start(name: name, run) else { return false }
        pthread_detach(handle)
        return true
    }

    private static func start(name: String, _ run: @escaping @Sendable () -> Void) -> pthread_t? {
        let body = Unmanaged.passRetained(
            Body {
                WorkerThread.nameCurrentThread(name)
                run()
            })
        var handle = pthread_t()
        var attributes = pthread_attr_t()
        pthread_attr_init(&attributes)
        pthread_attr_setstacksize(&attributes, 1 << 20)
        let result = pthread_create(
            &handle, &attributes,
            { context in
                if let context { Unmanaged<Body>.fromOpaque(context).takeRetainedValue().run() }
                return nil
            }, body.toOpaque())
        pthread_attr_destroy(&attributes)
        if result == 0 { return handle }
        body.release()
        return nil
    }

    package static func nameCurrentThread(_ name: String) {
        guard let file = fopen("/proc/thread-self/comm", "w") else { return }
        fputs(String(name.prefix(15)), file)
        fclose(file)
    }

    /// Lowers the calling thread's priority (per thread on Linux) below that of the loop and the log thread, which clients wait
    /// for. The difference is small, so that the thread does not starve on a busy host; eventually a client waits for it too.
    package static func lowerPriority() { _ = setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, 4) }

    /// Sleeps between small steps of background work, for about as long as one step takes.
    static func yieldCPU() { usleep(400) }

    func join() { pthread_join(handle, nil) }

    /// Lets the system reclaim the thread's stack when it exits, without a join.
    package func detach() { pthread_detach(handle) }
}
