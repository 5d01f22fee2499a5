import Glibc
import Logging

/// The native protocol of systemd's journal (https://systemd.io/JOURNAL_NATIVE_PROTOCOL): one datagram for each log
/// line.
enum Journal {
    /// - Returns: A socket to which each `write` sends one datagram; nil if there is no journal.
    static func connect(path: String = "/run/systemd/journal/socket") -> Int32? { SystemNotification.connect(to: path) }

    /// - Parameter line: Its only newline is the last byte.
    static func datagram(_ line: [UInt8], level: Logger.Level) -> [UInt8] {
        let priority =
            switch level {
            case .trace, .debug: LOG_DEBUG
            case .info, .notice: LOG_INFO
            case .warning: LOG_WARNING
            case .error: LOG_ERR
            case .critical: LOG_CRIT
            }
        return Array("PRIORITY=\(priority)\nSYSLOG_IDENTIFIER=\(identifier)\nMESSAGE=".utf8) + line
    }

    private static let identifier =
        CommandLine.arguments.first?.split(separator: "/").last.map(String.init) ?? "etclite"
}
