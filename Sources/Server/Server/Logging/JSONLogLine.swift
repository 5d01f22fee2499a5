import Glibc
import GoCompat
import Logging

/// A log line as a JSON object: `{"level":"info","ts":"2026-11-21T07:47:33.199688Z","logger":"embed","msg":"ready to serve client requests"}`.
///
/// The names and values of `level`, `ts` and `msg` match etcd's output with `--logger=zap`.
package enum JSONLogLine {
    /// Formats a line with the current time.
    package static func bytesNow(level: Logger.Level, label: String, text: String, metadata: Logger.Metadata = [:]) -> [UInt8] {
        var time = timespec()
        clock_gettime(CLOCK_REALTIME, &time)
        return bytes(
            level: level, label: label, text: text, metadata: metadata, seconds: Int64(time.tv_sec),
            microseconds: Int64(time.tv_nsec) / 1000)
    }

    /// Formats one line, including its newline. Long messages are truncated as in the classic format.
    ///
    /// - Parameters:
    ///   - seconds: Seconds since 1970; shown in UTC.
    ///   - microseconds: 0 ..< 1,000,000.
    package static func bytes(
        level: Logger.Level, label: String, text: String, metadata: Logger.Metadata = [:], seconds: Int64, microseconds: Int64
    ) -> [UInt8] {
        let time = RFC3339(seconds: seconds, nanoseconds: microseconds * 1000).text(.microseconds)
        var line: [UInt8] = []
        line.reserveCapacity(100 + label.utf8.count + min(text.utf8.count, ClassicLogLine.maxTextBytes))
        line.append(contentsOf: "{\"level\":\"\(name(level))\",\"ts\":\"\(time)\",\"logger\":".utf8)
        append(label, to: &line)
        line.append(contentsOf: ",\"msg\":".utf8)
        append(text, to: &line)
        for (key, value) in metadata.sorted(by: { $0.key < $1.key }) where !["level", "ts", "logger", "msg"].contains(key) {
            line.append(UInt8(ascii: ","))
            append(key, to: &line)
            line.append(UInt8(ascii: ":"))
            append("\(value)", to: &line)
        }
        line.append(contentsOf: "}\n".utf8)
        return line
    }

    /// zap has no notice level.
    private static func name(_ level: Logger.Level) -> String {
        switch level {
        case .trace, .debug: "debug"
        case .info, .notice: "info"
        case .warning: "warn"
        case .error: "error"
        case .critical: "fatal"
        }
    }

    /// Appends a quoted JSON string.
    private static func append(_ text: String, to line: inout [UInt8]) {
        // Decoding repairs a UTF-8 sequence that the truncation splits.
        let kept =
            text.utf8.count <= ClassicLogLine.maxTextBytes
            ? text
            : String(decoding: text.utf8.prefix(ClassicLogLine.maxTextBytes), as: UTF8.self) + "... (\(text.utf8.count) bytes)"
        line.append(contentsOf: GoText.json(kept, isHTMLSafe: false).utf8)
    }
}
