import Logging

/// Handles SIGHUP while the server keeps running. Runs on the otherwise idle main thread, so it may block on files.
struct Reloader {
    /// Reload certificates and other state that components load from files. Each hook logs its own result.
    var hooks: [() -> Void] = []

    /// - Parameter read: Reads the current configuration. Logs the error and returns nil if that fails.
    func run(_ read: () -> ServerConfiguration?) {
        let log = Logger(label: "etcdmain")
        log.notice("received hangup signal, reloading...")
        // Lines logged so far belong in the old file.
        ProcessLog.flush()
        for problem in ProcessLog.reopen() { log.error("cannot reopen the log, continuing in the old file: \(problem)") }
        if let level = read()?.logLevel.loggerLevel, level != LogThreshold.current {
            LogThreshold.current = level
            log.notice("log level = \(level)")
        }
        for hook in hooks { hook() }
    }
}
