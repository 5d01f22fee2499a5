import CCrashReport
import Glibc

/// A dedicated thread for blocking work: an fsync must block neither an event loop nor a thread of the Swift
/// concurrency pool.
package final class WorkerThread: Sendable {
    private let handle: pthread_t

    private final class Body {
        let run: () -> Void
        init(_ run: @escaping () -> Void) { self.run = run }
    }

    /// Starts a thread without which the process cannot start. Later work uses a `BackgroundPool`.
    ///
    /// `name` shows in `top -H`; at most 15 bytes.
    package init(name: String, _ run: @escaping @Sendable () -> Void) {
        guard let handle = Self.start(name: name, run) else {
            let line = "cannot start the thread \(name); raise the limit on threads (ulimit -u, TasksMax or pids.max)\n"
            _ = write(STDERR_FILENO, line, line.utf8.count)
            _exit(1)
        }
        self.handle = handle
    }

    /// Starts a thread that the process can do without; nil if the system allows no further one.
    package init?(optionalNamed name: String, _ run: @escaping @Sendable () -> Void) {
        #if FAILPOINTS
            if getenv("ETCLITE_NO_POOL_THREADS") != nil { return nil }
        #endif
        guard let handle = Self.start(name: name, run) else { return nil }
        self.handle = handle
    }

    /// Returns false if the system allows no further thread.
    package static func startDetached(name: String, _ run: @escaping @Sendable () -> Void) -> Bool {
        WorkerThread(optionalNamed: name, run)?.detach() != nil
    }

    private static func start(name: String, _ run: @escaping @Sendable () -> Void) -> pthread_t? {
        let body = Unmanaged.passRetained(
            Body {
                WorkerThread.nameCurrentThread(name)
                WorkerThread.reportStackOverflows()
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

    /// Lets the crash report cover an overflow of the calling thread's stack.
    package static func reportStackOverflows() { etclite_add_signal_stack() }

    /// Lowers the calling thread's priority (per thread on Linux) below that of the loop and the log thread, which
    /// clients wait for. The difference is small, so that the thread does not starve on a busy host; eventually a
    /// client waits for it too.
    package static func lowerPriority() { _ = setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, 4) }

    package func join() { pthread_join(handle, nil) }

    /// Lets the system reclaim the thread's stack when it exits, without a join.
    package func detach() { pthread_detach(handle) }
}
