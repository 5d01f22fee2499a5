import Discovery
import Glibc
import Logging
import NIOCore
import ReplicaRuntime
import StorageFiles

/// The main thread's part of a server: the start, SIGHUP, the shutdown, and the end after a fatal error.
final class ServerLifecycle {
    private let context: ServerContext
    private let startup: ServerStartup

    init(_ configuration: ServerConfiguration, arguments: [String], environment: [String: String]) {
        context = ServerContext(configuration, arguments: arguments, environment: environment)
        startup = ServerStartup(context)
    }

    /// Runs the `ServerStartup`, and ends the process if that fails.
    func start() {
        let configuration = context.configuration
        context.lifecycleLog.starting(isInitialised: context.directory.isInitialised)
        if configuration.locksMemory { MemoryLock.lock() }
        do {
            try startup.run()
        } catch let failure as StartupError {
            ServerLifecycle.die(
                failure.reason,
                further: startup.discovered?.wasRegistered == true ? configuration.alreadyRegisteredEvents : [])
        } catch let failure as DiscoveryError {
            ServerLifecycle.die(configuration.logEvents(of: failure))
        } catch let failure as StorageError {
            ServerLifecycle.die(NextStep.describe(failure, in: context.directory))
        } catch is CancellationError {
            // A shutdown signal arrived during startup.
        } catch {
            ServerLifecycle.die("\(error)")
        }
    }

    /// Handles SIGHUP on the otherwise idle main thread, so it may block on files.
    ///
    /// - Parameter read: Reads the current configuration. Logs the error and returns nil if that fails.
    func reload(_ read: () -> ServerConfiguration?) {
        // For `Type=notify-reload` (sd_notify(3)); other types ignore it. A server that is still starting must not
        // report READY after a reload.
        let isReady = context.isReady
        if isReady { context.notifySystemd("RELOADING=1\nMONOTONIC_USEC=\(WallClock.monotonic.nanoseconds / 1000)") }
        let log = Logger(label: "etcdmain")
        log.notice("received hangup signal, reloading...")
        // Lines logged so far belong in the old file.
        ProcessLog.flush()
        for problem in ProcessLog.reopen() {
            log.error("cannot reopen the log, continuing in the old file: \(problem)")
        }
        if let level = read()?.logLevel, level != LogThreshold.current {
            LogThreshold.current = level
            log.notice("log level = \(level)")
        }
        context.certificates?.reload()
        if isReady { context.notifySystemd("READY=1") }
    }

    // MARK: Shutdown

    func stop(because signal: Int32) {
        context.process.beginShutdown()
        context.lifecycleLog.closing(
            signal: signal == SIGINT ? "interrupt" : signal == SIGHUP ? "hangup" : "terminated")
        context.notifySystemd("STOPPING=1")
        let ports = startup.ports
        let stopped = context.loop.makePromise(of: Void.self)
        context.loop.execute { [context, member = startup.member] in
            ports?.peers.drain()
            ports?.clients.drain()
            guard let replica = member?.replica else {
                context.directory.unlock(isClean: true)
                return stopped.succeed()
            }
            if replica.isSingleVoter {
                Logger(label: "etcdserver").info("skipped leadership transfer for single voting member cluster")
            }
            replica.stop { stopped.succeed() }
        }
        try? stopped.futureResult.wait()
        try? ports?.clients.flush().wait()
        try? ports?.clients.close().wait()
        try? ports?.peers.close()
        context.lifecycleLog.closed()
    }

    /// Logs the reason and exits without running exit handlers, because other threads may be in the middle of a write.
    static func die(_ reason: String, further: [StartupLogEvent] = []) -> Never {
        // The log accepts no line after a critical one, so use the error level when more lines follow.
        die([StartupLogEvent(further.isEmpty ? .critical : .error, "etcdmain", reason)] + further)
    }

    static func die(_ reasons: [StartupLogEvent]) -> Never {
        for (number, reason) in zip(1..., reasons) {
            let text = number == reasons.count ? NextStep.help.appended(to: reason.text) : reason.text
            Logger(label: reason.label).log(level: reason.level, "\(text)")
        }
        ProcessLog.flush()
        _exit(1)
    }
}
