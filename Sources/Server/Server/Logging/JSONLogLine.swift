import GoCompat
import Logging

/// A log line in the structured formats, with the fields of etcd 3.5:
/// `{"level":"info","ts":"2026-11-21T07:47:33.199688Z","logger":"embed","caller":"Server/File.swift:12","msg":"…"}`.
struct JSONLogLine {
    let level: Logger.Level
    let label: String
    let entry: ZapEntry
    let caller: String
    /// Nanoseconds since 1970; shown in UTC.
    let time: Int64

    /// One JSON object and a newline.
    var json: [UInt8] {
        let head = ZapEntry(
            "", ["level": levelName, "ts": timestamp, "logger": label, "caller": caller, "msg": message])
        return Array("{\(head.jsonMembers)\(entry.fields.isEmpty ? "" : ",")\(entry.jsonMembers)}\n".utf8)
    }

    /// Tab-separated columns and a newline.
    var console: [UInt8] {
        var line = Array("\(timestamp)\t\(levelName)\t\(label)\t\(caller)\t".utf8)
        ClassicLogLine.append(message, to: &line)
        return line + (entry.fields.isEmpty ? "\n" : "\t{\(entry.jsonMembers)}\n").utf8
    }

    private var timestamp: String { RFC3339(nanoseconds: time).text(.microseconds) }

    /// zap has no notice level.
    private var levelName: String {
        switch level {
        case .trace, .debug: "debug"
        case .info, .notice: "info"
        case .warning: "warn"
        case .error: "error"
        case .critical: "fatal"
        }
    }

    /// Truncated as in the classic format.
    private var message: String {
        let bytes = entry.message.utf8
        guard bytes.count > ClassicLogLine.maxTextBytes else { return entry.message }
        // Decoding repairs a UTF-8 sequence that the truncation splits.
        return String(decoding: bytes.prefix(ClassicLogLine.maxTextBytes), as: UTF8.self) + "... (\(bytes.count) bytes)"
    }
}
