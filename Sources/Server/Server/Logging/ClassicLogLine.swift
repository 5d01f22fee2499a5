import Glibc
import GoCompat
import Logging

/// etcd's classic log format: `2026-11-21 07:47:33.199688 I | embed: ready to serve client requests`.
package enum ClassicLogLine {
    /// Longer messages are truncated: a client's key can have any length, and many lines may be queued at once.
    static let maxTextBytes = 16 << 10

    /// Formats one line, including its newline.
    ///
    /// Control characters in `text` are escaped, so that a newline in a client's key or name cannot forge a log line.
    ///
    /// - Parameters:
    ///   - seconds: Seconds since 1970; shown in local time, as in etcd.
    ///   - microseconds: 0 ..< 1,000,000.
    package static func bytes(
        level: Logger.Level, label: String, text: String, seconds: Int64, microseconds: Int64
    ) -> [UInt8] {
        var time = time_t(seconds)
        var fields = tm()
        localtime_r(&time, &fields)
        var date = [CChar](repeating: 0, count: 64)
        let length = strftime(&date, date.count, "%Y-%m-%d %H:%M:%S.", &fields)
        var line = date.prefix(length).map(UInt8.init(truncatingIfNeeded:))
        line.append(contentsOf: String(1_000_000 + microseconds).utf8.suffix(6))
        let letter = max(level, .debug).rawValue.prefix(1).uppercased()
        line.append(contentsOf: " \(letter) | ".utf8)
        append(label, to: &line)
        line.append(contentsOf: ": ".utf8)
        append(text, to: &line)
        if text.utf8.count > maxTextBytes { line.append(contentsOf: "... (\(text.utf8.count) bytes)".utf8) }
        line.append(UInt8(ascii: "\n"))
        return line
    }

    /// Appends the text, truncated and with its control characters escaped.
    static func append(_ text: String, to line: inout [UInt8]) {
        for byte in text.utf8.prefix(maxTextBytes) {
            if byte >= 0x20, byte != 0x7f {
                line.append(byte)
            } else {
                line.append(contentsOf: ("\\x" + GoFormat.hex(UInt64(byte), width: 2)).utf8)
            }
        }
    }
}
