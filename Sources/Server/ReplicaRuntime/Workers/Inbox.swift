import Glibc

/// A queue with one consumer thread, which takes all queued items at once. Batches therefore grow with the consumer's latency,
/// without a timer or tuning.
///
/// The queue is unbounded, because the event loop must not block. The producers bound each instance:
///
///     log      proposals: `ProposalTracker`, `ApplyPipeline.bytesUnwritten`; replicated entries: the leader's in-flight limit
///     apply    entries: `ApplyWorker.isBacklogged`, checked by the loop and the log thread; reads and watches: their trackers
///     flush    one write buffer at a time; `FlushWorker.free` stops queueing when the thread lags
///     fetch    one append per member
///
/// `@unchecked Sendable`: `items`, `isWoken` and `isWaiting` are accessed only while `mutex` is held; the pointers never change.
final class Inbox<Item>: @unchecked Sendable {
    private let mutex: UnsafeMutablePointer<pthread_mutex_t>
    private let condition: UnsafeMutablePointer<pthread_cond_t>
    private var items: [Item] = []
    private var isWoken = false
    private var isWaiting = false

    init() {
        mutex = .allocate(capacity: 1)
        condition = .allocate(capacity: 1)
        pthread_mutex_init(mutex, nil)
        var attributes = pthread_condattr_t()
        pthread_condattr_init(&attributes)
        // A timeout must not depend on changes of the wall clock.
        pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC)
        pthread_cond_init(condition, &attributes)
        pthread_condattr_destroy(&attributes)
    }

    deinit {
        pthread_cond_destroy(condition)
        pthread_mutex_destroy(mutex)
        condition.deallocate()
        mutex.deallocate()
    }

    func submit(_ item: sending Item) {
        pthread_mutex_lock(mutex)
        items.append(item)
        let wakes = isWaiting
        pthread_mutex_unlock(mutex)
        if wakes { pthread_cond_signal(condition) }
    }

    /// The number of queued items.
    var count: Int {
        pthread_mutex_lock(mutex)
        defer { pthread_mutex_unlock(mutex) }
        return items.count
    }

    /// Whether the consumer is asleep and the queue is empty.
    var isIdle: Bool {
        pthread_mutex_lock(mutex)
        defer { pthread_mutex_unlock(mutex) }
        return isWaiting && items.isEmpty
    }

    /// Wakes the consumer without an item.
    func wake() {
        pthread_mutex_lock(mutex)
        isWoken = true
        pthread_mutex_unlock(mutex)
        pthread_cond_signal(condition)
    }

    /// Returns all queued items. Blocks until there is an item, `wake` is called or the timeout expires.
    func takeAll(timeoutMilliseconds: Int? = nil) -> [Item] {
        pthread_mutex_lock(mutex)
        defer { pthread_mutex_unlock(mutex) }
        if items.isEmpty, !isWoken {
            isWaiting = true
            if let timeoutMilliseconds {
                var deadline = timespec()
                clock_gettime(CLOCK_MONOTONIC, &deadline)
                let nanoseconds = deadline.tv_nsec + (timeoutMilliseconds % 1000) * 1_000_000
                deadline.tv_sec += timeoutMilliseconds / 1000 + nanoseconds / 1_000_000_000
                deadline.tv_nsec = nanoseconds % 1_000_000_000
                while items.isEmpty, !isWoken, pthread_cond_timedwait(condition, mutex, &deadline) == 0 {}
            } else {
                while items.isEmpty, !isWoken { pthread_cond_wait(condition, mutex) }
            }
            isWaiting = false
        }
        isWoken = false
        var taken: [Item] = []
        swap(&taken, &items)
        return taken
    }
}

/// A dedicated thread for blocking work: an fsync must block neither an event loop nor a thread of the Swift concurrency pool.
final class WorkerThread: Sendable {
    private let handle: pthread_t

    private final class Body {
        let run: () -> Void
        init(_ run: @escaping () -> Void) { self.run = run }
    }

    /// `name` shows in `top -H`; at most 15 bytes.
    init(name: String, _ run: @escaping @Sendable () -> Void) {
        let body = Unmanaged.passRetained(
            Body {
                if let file = fopen("/proc/thread-self/comm", "w") {
                    fputs(String(name.prefix(15)), file)
                    fclose(file)
                }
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
        precondition(result == 0, "pthread_create failed")
        self.handle = handle
    }

    /// Lowers the calling thread's priority (per thread on Linux) below that of the loop and the log thread, which clients wait
    /// for. The difference is small, so that the thread does not starve on a busy host; eventually a client waits for it too.
    static func lowerPriority() { _ = setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, 4) }

    /// Sleeps between small steps of background work, for about as long as one step takes.
    static func yieldCPU() { usleep(400) }

    func join() { pthread_join(handle, nil) }

    /// Lets the system reclaim the thread's stack when it exits, without a join.
    func detach() { pthread_detach(handle) }
}
