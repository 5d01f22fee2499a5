import Background
import Glibc
import Logging
import Platform
import ReplicaRuntime
import StorageFiles

/// The server's entry point: parses the options, starts the components, serves until a signal arrives, and shuts down
/// gracefully.
package enum EtcliteServer {
    /// - Parameter arguments: The command line without the program name.
    package static func run(arguments: [String], environment: [String: String]) -> Never {
        FileDescriptorBudget.raiseLimit()
        if arguments.first == "gateway" { GatewayProgram.run(Array(arguments.dropFirst()), environment: environment) }
        switch launch(arguments: arguments, environment: environment) {
        case .exit(let code, let stdout, let stderr):
            FileOutput.write(stdout, to: STDOUT_FILENO)
            FileOutput.write(stderr, to: STDERR_FILENO)
            exit(code)
        case .run(let configuration, let notices) where configuration.isImportDryRun:
            exit(ImportDryRun.run(configuration, notices: notices))
        case .run(let configuration, let notices):
            // Block the signals before any thread exists, so that all threads inherit the mask and only the main thread
            // receives them.
            Signals.blockForMainThread()
            ScratchPaths.leaveSignalsAlone()
            BackgroundPool.startSpareThread()
            ProcessRestart.restoreProcessName(environment)
            Allocator.returnLargeBlocks()
            let logError = ProcessLog.open(configuration)
            for notice in notices { Logger(label: notice.label).log(level: notice.level, "\(notice.text)") }
            if let logError { ServerLifecycle.die("cannot open the log output: \(logError); check --log-outputs") }
            ProgressLog.send { Logger(label: "storage").notice("\($0)") }
            let service = ServerLifecycle(configuration, arguments: arguments, environment: environment)
            service.start()
            let hadTerminal = isatty(STDIN_FILENO) == 1
            var signal = Signals.wait()
            // Closing the terminal in which the process was started also sends SIGHUP, which then means shutdown.
            while signal == SIGHUP, !hadTerminal || isatty(STDIN_FILENO) == 1 {
                service.reload { reloadConfiguration(arguments, environment) }
                signal = Signals.wait()
            }
            service.stop(because: signal)
            ProcessLog.flush()
            Signals.terminateBySignal(signal)
        }
    }
}

/// The signals that the main thread waits for: SIGTERM and SIGINT for a graceful shutdown, and SIGHUP.
enum Signals {
    private static var awaited: sigset_t {
        var set = sigset_t()
        sigemptyset(&set)
        sigaddset(&set, SIGTERM)
        sigaddset(&set, SIGINT)
        sigaddset(&set, SIGHUP)
        return set
    }

    static func blockForMainThread() {
        var set = awaited
        pthread_sigmask(SIG_BLOCK, &set, nil)
        // A disconnected client or a file at its size limit (`ulimit -f`) should surface as a write error instead.
        // SIGUSR1 and SIGUSR2 are ignored as in etcd.
        for ignored in [SIGPIPE, SIGUSR1, SIGUSR2, SIGXFSZ] { signal(ignored, SIG_IGN) }
    }

    /// Whether SIGTERM or SIGINT is pending.
    static var isShutdownPending: Bool {
        var pending = sigset_t()
        sigpending(&pending)
        return sigismember(&pending, SIGTERM) == 1 || sigismember(&pending, SIGINT) == 1
    }

    static func wait() -> Int32 {
        var set = awaited
        var number: Int32 = 0
        while sigwait(&set, &number) != 0 {}
        return number
    }

    /// Terminates by the signal, so that a shell sees status 143 or 130. As PID 1 of a container, exits with 0.
    static func terminateBySignal(_ number: Int32) -> Never {
        if getpid() == 1 { exit(0) }
        signal(number, SIG_DFL)
        var set = awaited
        pthread_sigmask(SIG_UNBLOCK, &set, nil)
        kill(getpid(), number)
        exit(128 + number)
    }
}

/// Blocking, unbuffered output to a file descriptor.
enum FileOutput {
    static func write(_ text: String, to descriptor: Int32) {
        // There is nowhere to report a failure.
        try? FileOperations.writeAll(Array(text.utf8)[...], to: descriptor, name: "the output")
    }
}
