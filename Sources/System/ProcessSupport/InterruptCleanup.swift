import Glibc

/// Removes an unfinished file, and the directory that holds only that file, if a signal ends the command.
package enum InterruptCleanup {
    // `nonisolated(unsafe)`: a signal handler cannot take a lock. Both are set once, before the handlers are installed,
    // and are never freed.
    nonisolated(unsafe) private static var file: UnsafeMutablePointer<CChar>?
    nonisolated(unsafe) private static var directory: UnsafeMutablePointer<CChar>?

    /// Takes over SIGINT, SIGTERM and SIGHUP, which still end the process. Call it at most once.
    package static func remove(_ path: String) {
        precondition(file == nil, "a command has one unfinished file")
        file = strdup(path)
        directory = strdup(String(path[..<(path.lastIndex(of: "/") ?? path.startIndex)]))
        for number in [SIGINT, SIGTERM, SIGHUP] {
            let previous = signal(number) { InterruptCleanup.handle($0) }
            // `nohup` ignores a signal, and the default action is nil.
            if previous != nil { signal(number, previous) }
        }
    }

    /// Runs in the signal handler, so it may call only async-signal-safe functions.
    private static func handle(_ number: Int32) {
        if let file { unlink(file) }
        if let directory { rmdir(directory) }
        signal(number, SIG_DFL)
        raise(number)
    }
}
