import Glibc
import Platform
import Synchronization

/// The unfinished files and directories of this process. They may hold every value of a store, so they are removed when
/// it exits, or when SIGINT, SIGTERM, SIGHUP or SIGPIPE ends it.
///
/// A signal handler cannot walk a directory, so a thread does that while the command goes on. The thread keeps the lock
/// until the process has ended. The command therefore stops at its next call here, before it can publish a result that is
/// half removed, or report the missing files.
package enum ScratchPaths {
    private struct State {
        /// Each path has the parent directories that were created for it, innermost first.
        var paths: [String: [String]] = [:]
        var writers: Set<pid_t> = []
        var needsHandlers: Bool = true
    }

    private static let state: Mutex<State> = Mutex(State())
    private static let received: Atomic<Int32> = Atomic(0)
    // `nonisolated(unsafe)`: a semaphore is made for use by several threads and by signal handlers. It is never freed.
    nonisolated(unsafe) private static let wakeUp: UnsafeMutablePointer<sem_t> = .allocate(capacity: 1)
    /// The command may add a file while its directory is being removed.
    private static let maxAttempts: Int = 100

    /// For a server, which shuts down in order and cleans up by itself.
    package static func leaveSignalsAlone() { state.withLock { $0.needsHandlers = false } }

    /// - Parameter parents: The directories to remove after `path` if they are empty, innermost first.
    package static func add(_ path: String, parents: [String] = []) {
        state.withLock { state in
            if state.needsHandlers { installHandlers() }
            state.needsHandlers = false
            state.paths[path] = parents
        }
    }

    /// For a path that its owner has removed, or that is to stay.
    package static func release(_ path: String) { state.withLock { $0.paths[path] = nil } }

    /// Notes a child process that writes to a scratch path, and would create it again after its removal.
    package static func add(writer: pid_t) { state.withLock { _ = $0.writers.insert(writer) } }

    package static func release(writer: pid_t) { state.withLock { _ = $0.writers.remove(writer) } }

    /// Runs `body`, which moves a result out of a scratch path, either before any removal or not at all.
    package static func publishing(_ body: () throws(StorageError) -> Void) throws(StorageError) {
        try state.withLock { _ throws(StorageError) in try body() }
    }

    /// For a caller that is about to end the process without `exit`.
    package static func removeAll() { state.withLock { remove($0) } }

    private static func remove(_ state: State) {
        for writer in state.writers {
            kill(writer, SIGKILL)
            waitpid(writer, nil, 0)
        }
        for (path, parents) in state.paths {
            for _ in 0..<maxAttempts where !FileOperations.isAbsent(path) { try? FileOperations.removeTree(path) }
            for parent in parents { rmdir(parent) }
        }
    }

    private static func installHandlers() {
        atexit { ScratchPaths.removeAll() }
        // The handler must not be the one to initialise these variables.
        received.store(0, ordering: .relaxed)
        sem_init(wakeUp, 0, 0)
        guard WorkerThread.startDetached(name: "cleanup", { ScratchPaths.awaitSignal() }) else { return }
        for number in [SIGINT, SIGTERM, SIGHUP, SIGPIPE] {
            var action: sigaction = sigaction()
            sigaction(number, nil, &action)
            // The handler is the first field, and 0 by default. A command may have its own, and `nohup` ignores SIGHUP.
            guard withUnsafeBytes(of: action, { $0.load(as: Int.self) }) == 0 else { continue }
            signal(number) { ScratchPaths.handle($0) }
        }
    }

    /// Runs in the signal handler, so it may call only async-signal-safe functions.
    private static func handle(_ number: Int32) {
        received.store(number, ordering: .releasing)
        sem_post(wakeUp)
        // The write that has raised it would otherwise fail with a message.
        while number == SIGPIPE { pause() }
    }

    private static func awaitSignal() {
        while sem_wait(wakeUp) != 0 {}
        let number: Int32 = received.load(ordering: .acquiring)
        state.withLock { (state: inout State) -> Void in
            remove(state)
            var signals: sigset_t = sigset_t()
            sigemptyset(&signals)
            sigaddset(&signals, number)
            signal(number, SIG_DFL)
            pthread_sigmask(SIG_UNBLOCK, &signals, nil)
            raise(number)
            // Process 1 of a container is immune to its own signals.
            _exit(128 + number)
        }
    }
}
