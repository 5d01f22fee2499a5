/// An error that prevents startup. The four output styles and their exit codes are etcd's.
package enum StartupError: Error, Equatable, Sendable {
    /// A command-line syntax error: prints the message and the usage; exit code 2.
    case usage(String)
    /// Inconsistent flags: logs `error verifying flags, …` and any further lines; exit code 1.
    case verification(String, further: [String] = [])
    /// A message without timestamp or level, as etcd prints for invalid URLs in a config file; exit code 1.
    case plain(String)
    /// A critical log line; exit code 1.
    case fatal(String)

    /// The main message, without further lines.
    package var reason: String {
        switch self {
        case .usage(let text), .verification(let text, _), .plain(let text), .fatal(let text): text
        }
    }
}
