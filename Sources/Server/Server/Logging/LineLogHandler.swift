import GoCompat
import Logging
import ReplicaRuntime

/// The format of log lines.
package enum LogFormat: String, Sendable {
    /// The classic format of etcd 3.4.
    case text
    /// One JSON object per line, as etcd writes since 3.5.
    case json
    /// etcd's `--log-format=console`: the contents of `json`, separated by tabs.
    case console

    /// Formats a line. See `ClassicLogLine` and `JSONLogLine`.
    ///
    /// - Parameters:
    ///   - caller: The source file and line.
    ///   - time: Nanoseconds since 1970 UTC.
    package func bytes(
        level: Logger.Level, label: String, _ entry: ZapEntry, caller: String = #fileID,
        time: Int64 = WallClock.systemTime
    ) -> [UInt8] {
        let line = JSONLogLine(level: level, label: label, entry: entry, caller: caller, time: time)
        return switch self {
        case .text:
            ClassicLogLine.bytes(
                level: level, label: label, text: entry.description, seconds: time / 1_000_000_000,
                microseconds: time % 1_000_000_000 / 1000)
        case .json: line.json
        case .console: line.console
        }
    }
}

/// Formats log events as lines and passes them to the writers. Logging never blocks; see `LineWriter`.
package struct LineLogHandler: LogHandler {
    package var metadata: Logger.Metadata = [:]
    /// The package name etcd would show: `embed`, `etcdserver/membership`.
    private let label: String
    private let format: LogFormat
    /// Every writer gets every line.
    private let writers: [LineWriter]
    private let journal: LineWriter?
    /// Overrides the process-wide level for this logger.
    private var ownLevel: Logger.Level?

    package init(label: String, format: LogFormat = .text, writers: [LineWriter], journal: LineWriter? = nil) {
        self.label = label
        self.format = format
        self.writers = writers
        self.journal = journal
    }

    package var logLevel: Logger.Level {
        get { ownLevel ?? LogThreshold.current }
        set { ownLevel = newValue }
    }

    package subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    package func log(event: LogEvent) {
        let all = metadata.merging(event.metadata ?? [:]) { _, new in new }
        for entry in entries(event.message.description, all) {
            let line = format.bytes(level: event.level, label: label, entry, caller: "\(event.file):\(event.line)")
            for writer in writers { writer.write(line, isLast: event.level == .critical) }
            journal?.write(Journal.datagram(line, level: event.level), isLast: event.level == .critical)
        }
    }

    private func entries(_ message: String, _ metadata: Logger.Metadata) -> [ZapEntry] {
        if case .stringConvertible(let value)? = metadata[StructuredEvent.metadataKey],
            let event = value as? StructuredEvent
        {
            return format == .text ? event.textLines.map { ZapEntry($0) } : [event.entry]
        }
        var entry = ZapEntry(message)
        for (name, value) in metadata.sorted(by: { $0.key < $1.key }) {
            if format == .text { entry.message += " \(name)=\(value)" } else { entry.add(name, "\(value)") }
        }
        return [entry]
    }
}

/// An event that has one form in the structured log formats and another in the text format.
struct StructuredEvent: Sendable, CustomStringConvertible {
    static let metadataKey = "structured"

    let entry: ZapEntry
    /// The lines in the text format.
    let textLines: [String]

    var description: String { entry.description }
}

extension Logger {
    /// Logs an event in the form of etcd 3.5.
    ///
    /// - Parameters:
    ///   - classic: The wording of etcd 3.4, which replaces `entry` in the text format.
    ///   - isAwaited: Scripts search the log for both wordings, so the text format has both.
    func log(
        _ level: Level, _ entry: ZapEntry, classic: String? = nil, isAwaited: Bool = false, file: String = #fileID,
        line: UInt = #line
    ) {
        let textLines = classic.map { isAwaited ? [$0, entry.description] : [$0] } ?? [entry.description]
        let event = StructuredEvent(entry: entry, textLines: textLines)
        log(
            level: level, "\(entry.message)", metadata: [StructuredEvent.metadataKey: .stringConvertible(event)],
            file: file,
            line: line)
    }
}
